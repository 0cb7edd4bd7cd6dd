#include "node/storage/storage_jobs.h"

namespace conclave::node {

GroupId group_of(const StorageResult& result) {
  return std::visit([](const auto& body) { return body.group; }, result);
}

bool is_for_journal(const StorageJob& job) {
  return std::holds_alternative<PersistJob>(job) || std::holds_alternative<UseReservedSpaceJob>(job) ||
         std::holds_alternative<SegmentCreatedJob>(job) || std::holds_alternative<GiveUpSparesJob>(job) ||
         std::holds_alternative<FileMissedJob>(job);
}

}  // namespace conclave::node
