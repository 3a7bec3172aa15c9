/* Keeps secret keys that were pasted in the wrong place out of diagnostics. */
#ifndef TF_NODE_CONFIG_SECRET_H
#define TF_NODE_CONFIG_SECRET_H

/* Replaces each secret key, ticket or database URL in the text with a shorter note, and returns true if there was one.
 * With `fragments`, it also replaces other long random base64, which may be a truncated key or a line of a PEM file. */
bool tf_withhold_secrets(char *text, bool fragments);

#endif
