// index.d.ts documents the API.
"use strict";
const { TwofoldError } = require("./lib/error.js");
const { Reference } = require("./lib/references.js");
const { connect } = require("./lib/relay.js");

module.exports = { connect, Reference, TwofoldError };
