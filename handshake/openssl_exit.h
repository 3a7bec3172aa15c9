/* Keeps OpenSSL usable in a program's exit handlers and static destructors. By default OpenSSL frees its state in an exit
 * handler of its own, which runs before all those that were registered earlier. Loading this module turns that off. */
#ifndef TF_HANDSHAKE_OPENSSL_EXIT_H
#define TF_HANDSHAKE_OPENSSL_EXIT_H

/* True if OpenSSL has freed its state nevertheless: the program has called OPENSSL_cleanup, or had used OpenSSL before it
 * loaded this library with dlopen. Most of OpenSSL's functions crash from then on. */
bool tf_openssl_has_exited(void);

#endif
