#include "mover/copier.h"

#include <algorithm>

#include <fmt/format.h>

#include "text/plural.h"

namespace conclave::mover {
namespace {

// A page has more only if one key is larger.
constexpr size_t kPageBytes = size_t{1} << 20;
constexpr int kPageKeysMax = 1024;

}  // namespace

Call Copier::next_call() {
  v1::WriteCopyPage page;
  if (stage_ == Stage::kWritingFacts) {
    *page.mutable_facts() = std::move(facts_);
    return write_call(std::move(page));
  }
  if (stage_ == Stage::kWritingKeys) {
    for (size_t bytes = 0; keys_sent_ < keys_.size() && page.keys_size() < kPageKeysMax; ++keys_sent_) {
      bytes += keys_[keys_sent_].ByteSizeLong();
      if (page.keys_size() > 0 && bytes > kPageBytes) break;
      *page.add_keys() = std::move(keys_[keys_sent_]);
    }
    return write_call(std::move(page));
  }
  v1::ReadCopyPage request;
  *request.mutable_expected() = source_;
  request.set_facts(stage_ == Stage::kReadingFacts);
  request.set_cursor(cursor_);
  return {.side = Side::kSource, .path = rpc::moves::kReadCopy.path, .request = request.SerializeAsString()};
}

Call Copier::write_call(v1::WriteCopyPage page) const {
  *page.mutable_expected() = destination_;
  page.set_page(pages_);
  return {.side = Side::kDestination, .path = rpc::moves::kWriteCopy.path, .request = page.SerializeAsString()};
}

bool Copier::on_response(const std::string& response) {
  if (stage_ == Stage::kWritingKeys) {
    ++pages_;
    if (keys_sent_ == keys_.size()) stage_ = Stage::kReadingFacts;
  } else if (stage_ == Stage::kWritingFacts) {
    ++pages_;
    stage_ = cursor_.empty() ? Stage::kDone : Stage::kReadingFacts;
  } else {
    v1::CopyPage page;
    if (!page.ParseFromString(response)) return false;
    cursor_ = page.cursor();
    stage_ == Stage::kReadingKeys ? on_keys(page) : on_facts(page);
  }
  return true;
}

void Copier::on_keys(v1::CopyPage& page) {
  for (v1::CopiedKey& key : *page.mutable_keys()) keys_.push_back(std::move(key));
  if (!cursor_.empty()) return;
  std::ranges::stable_sort(keys_, {}, &v1::CopiedKey::create_revision);
  stage_ = keys_.empty() ? Stage::kReadingFacts : Stage::kWritingKeys;
}

void Copier::on_facts(v1::CopyPage& page) {
  facts_ = std::move(*page.mutable_facts());
  pools_ += static_cast<size_t>(std::ranges::count_if(facts_, &v1::Fact::has_pool));
  queues_ += static_cast<size_t>(std::ranges::count_if(facts_, &v1::Fact::has_queue));
  schedules_ += static_cast<size_t>(std::ranges::count_if(facts_, &v1::Fact::has_schedule));
  if (!facts_.empty()) {
    stage_ = Stage::kWritingFacts;
  } else if (cursor_.empty()) {
    stage_ = Stage::kDone;
  }
}

std::string Copier::describe_progress() const {
  if (stage_ == Stage::kReadingKeys) return "read " + format_count(keys_.size(), "key");
  return fmt::format("wrote {} of {}", keys_sent_, format_count(keys_.size(), "key"));
}

std::string Copier::describe_content() const {
  return fmt::format("{}, {}{} and {}", format_count(keys_.size(), "key"),
                     schedules_ == 0 ? "" : format_count(schedules_, "schedule") + ", ", format_count(pools_, "pool"),
                     format_count(queues_, "queue"));
}

}  // namespace conclave::mover
