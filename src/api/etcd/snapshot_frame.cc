#include "api/etcd/snapshot_frame.h"

#include <array>

#include "base/assert.h"

namespace conclave::api {

Sha256::Sha256() : context_(EVP_MD_CTX_new()) {
  ASSERT(context_ != nullptr && EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1);
}

void Sha256::add(ByteView bytes) {
  ASSERT_CMP(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()), ==, 1);
}

std::string Sha256::finish() {
  std::array<unsigned char, kSnapshotHashBytes> hash{};
  unsigned size = 0;
  ASSERT(EVP_DigestFinal_ex(context_.get(), hash.data(), &size) == 1 && size == kSnapshotHashBytes);
  return {reinterpret_cast<const char*>(hash.data()), hash.size()};
}

}  // namespace conclave::api
