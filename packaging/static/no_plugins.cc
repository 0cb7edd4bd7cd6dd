// Keeps the static binary from loading the host's shared libraries. They are built for the host's versions of glibc and
// OpenSSL, and can crash a program that brings its own.
#include <nss.h>

#include <initializer_list>

#include <openssl/crypto.h>

namespace {

[[gnu::constructor]] void refuse_plugins() {
  // These sources are part of glibc itself. Any other that /etc/nsswitch.conf names is a shared library.
  __nss_configure_lookup("hosts", "files dns");
  for (const char* database : {"passwd", "group", "services"}) __nss_configure_lookup(database, "files");
  // The host's openssl.cnf may name providers, which are shared libraries, and settings that our version lacks.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
}

}  // namespace
