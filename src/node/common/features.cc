#include "node/common/features.h"

#include <optional>
#include <string>

namespace conclave::node {

std::string encode_feature_level(uint64_t level) {
  std::string value;
  ByteWriter(value).varint(level);
  return value;
}

std::optional<uint64_t> feature_level(const keyspace::Keyspace& keyspace) {
  return keyspace::feature_level_in(keyspace.system_record(kFeatureLevelRecordKey));
}

}  // namespace conclave::node
