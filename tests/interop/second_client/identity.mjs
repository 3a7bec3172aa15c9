// Node ids, key files and certificates (H1, H2).
import crypto from "node:crypto";
import fs from "node:fs";
import { join } from "./wire.mjs";

const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";
const [INTEGER, BIT_STRING, OCTET_STRING, OID, UTF8_STRING, UTC_TIME, SEQUENCE, SET] = [2, 3, 4, 6, 12, 23, 48, 49];
const ED25519 = der(SEQUENCE, der(OID, [43, 101, 112]));
const COMMON_NAME = der(OID, [85, 4, 3]);

/** A DER value of less than 256 bytes. */
function der(tag, ...parts) {
  const content = join(...parts);
  return join([tag], content.length < 128 ? [] : [0x81], [content.length], content);
}

function selfSign(privateKey, publicKey) {
  const name = der(SEQUENCE, der(SET, der(SEQUENCE, COMMON_NAME, der(UTF8_STRING, "test"))));
  const expired = der(SEQUENCE, der(UTC_TIME, "000101000000Z"), der(UTC_TIME, "000102000000Z"));
  const keyInfo = publicKey.export({ type: "spki", format: "der" });
  const body = der(SEQUENCE, der(INTEGER, [1]), ED25519, name, expired, name, keyInfo);
  const signature = der(BIT_STRING, [0], crypto.sign(null, body, privateKey));
  return new crypto.X509Certificate(der(SEQUENCE, body, ED25519, signature)).toString();
}

export function nodeIdOf(publicKey) {
  return Buffer.from(publicKey.export({ format: "jwk" }).x, "base64url");
}

export function readIdentity(path) {
  const seed = Buffer.from(fs.readFileSync(path, "ascii"), "base64");
  const pkcs8 = der(SEQUENCE, der(INTEGER, [0]), ED25519, der(OCTET_STRING, der(OCTET_STRING, seed)));
  const privateKey = crypto.createPrivateKey({ key: pkcs8, type: "pkcs8", format: "der" });
  const publicKey = crypto.createPublicKey(privateKey);
  return {
    nodeId: nodeIdOf(publicKey),
    key: privateKey.export({ type: "pkcs8", format: "pem" }),
    cert: selfSign(privateKey, publicKey),
  };
}

export function parseUri(uri) {
  const { username, hostname, port } = new URL(uri);
  const bits = [...username].map((letter) => BASE32.indexOf(letter).toString(2).padStart(5, "0")).join("");
  const nodeId = Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2)));
  return { nodeId, host: hostname, port: Number(port) };
}
