#include "timeline/query.h"

#include <algorithm>

#include <fmt/compile.h>
#include <fmt/format.h>

#include "coordination/common/recipe.h"

namespace conclave::timeline {
namespace {

bool is_held_by(const Record& record, ByteView holder) {
  if (record.is_event()) return record.by.contains(holder) || record.description.contains(holder);
  const ByteView digits = holder.substr(std::min(holder.find_first_not_of('0'), holder.size()));
  return record.description.contains(holder) || record.worker.contains(holder) || record.user.contains(holder) ||
         record.note.contains(holder) ||
         digits == fmt::format(FMT_COMPILE("{:x}"), static_cast<uint64_t>(record.session));
}

}  // namespace

bool Query::wants_kinds_of(StreamId stream) const {
  if (stream == kAllStreams) return true;
  if (stream == kClusterStream) return (kinds & kClusterKinds) != 0;
  return (kinds & (has_tasks(stream) ? set_of(Kind::kTask) : ~(kClusterKinds | set_of(Kind::kTask)))) != 0;
}

bool Query::lists_namespace_of(StreamId stream) const {
  return stream <= kClusterStream || namespaces.empty() || std::ranges::count(namespaces, namespace_of(stream)) > 0;
}

bool Query::may_read(StreamId stream) const {
  // A new namespace takes over the keys below its prefix from "default", and with them their past.
  return wants_kinds_of(stream) &&
         (!readable || (stream != kClusterStream && (lists_namespace_of(stream) || namespace_of(stream) == 0)));
}

bool Query::matches(const Record& record) const {
  if (!name.empty() && record.name != name && !(record.name.starts_with(name) && record.owner_name() == name)) {
    return false;
  }
  if ((kinds & set_of(record.kind)) == 0 || (token != 0 && record.token != token)) return false;
  if (!overlaps(record.begin.earliest_ms, record.is_open() ? INT64_MAX : record.end.latest_ms)) return false;
  // The prefix "team/" also matches the lock "team", because that lock has its keys there.
  const bool is_prefix_itself = prefix.ends_with('/') && record.name == ByteView(prefix).substr(0, prefix.size() - 1);
  if (!record.name.starts_with(prefix) && !is_prefix_itself) return false;
  if (!task.empty() && (record.kind != Kind::kTask || record.name.substr(record.name.rfind('/') + 1) != task))
    return false;
  if (!ids.empty() && !ids.contains(record.id())) return false;
  if (!holder.empty() && !is_held_by(record, holder)) return false;
  if (!readable) return true;
  const std::string begin = coordination::claim_prefix(record.owner_name());
  return readable->covers(keyspace::KeyRange::of(begin, coordination::claim_prefix_end(begin)));
}

std::vector<Gap> gaps_of_page(const Query& query, const Answer& answer) {
  // A cursor in the middle of an entry has not passed that entry.
  uint64_t after = query.after.index - (query.after.index > 0 && query.after.rank != UINT64_MAX ? 1 : 0);
  uint64_t through = query.before.index;
  if (answer.has_more && !answer.records.empty()) {
    const uint64_t last = decoded(answer.records.back()).position().index;
    if (query.is_oldest_first) {
      through = last;
    } else {
      after = last - 1;
    }
  }
  // The gap that hides a grant's end may lie on another page, and more servers may answer for that one.
  std::vector<Record> unknown_ends;
  for (const std::string& bytes : answer.records) {
    if (const Record record = decoded(bytes); record.cause == Cause::kUnknown) unknown_ends.push_back(record);
  }
  const auto hides_an_end = [&unknown_ends](const Gap& gap) {
    return std::ranges::any_of(
        unknown_ends, [&gap](const Record& record) { return gap.overlaps(record.lost_after, record.end.index); });
  };
  std::vector<Gap> gaps;
  for (const Gap& gap : answer.gaps) {
    if ((gap.overlaps(after, through) && query.overlaps(gap.after.ms, gap.through.ms)) || hides_an_end(gap))
      gaps.push_back(gap);
  }
  return gaps;
}

bool is_complete(const Query& query, const Answer& answer) {
  return gaps_of_page(query, answer).empty() &&
         std::ranges::all_of(answer.records, [](const std::string& bytes) { return decoded(bytes).is_complete(); });
}

std::string encode(const Query& query) {
  std::string out;
  ByteWriter writer(out);
  for (const std::string* text : {&query.name, &query.prefix, &query.holder}) writer.sized(*text);
  for (const int64_t number : {query.token, query.since_ms, query.until_ms}) {
    writer.varint(static_cast<uint64_t>(number));
  }
  for (const uint64_t number : {query.kinds, query.after.index, query.after.rank, query.before.index, query.before.rank,
                                query.limit, query.as_of}) {
    writer.varint(number);
  }
  writer.varint(query.is_oldest_first ? 1 : 0);
  writer.varint(query.namespaces.size());
  for (const uint64_t id : query.namespaces) writer.varint(id);
  writer.varint(query.ids.size());
  for (const uint64_t id : query.ids) writer.varint(id);
  writer.varint(query.readable ? 1 : 0);
  if (query.readable) writer.sized(query.readable->encode());
  if (!query.task.empty()) writer.sized(query.task);
  return out;
}

std::optional<Query> decode_query(ByteView bytes) {
  ByteReader reader(bytes);
  Query query;
  for (std::string* text : {&query.name, &query.prefix, &query.holder}) *text = reader.sized();
  for (int64_t* number : {&query.token, &query.since_ms, &query.until_ms}) {
    *number = static_cast<int64_t>(reader.varint());
  }
  for (uint64_t* number : {&query.kinds, &query.after.index, &query.after.rank, &query.before.index, &query.before.rank,
                           &query.limit, &query.as_of}) {
    *number = reader.varint();
  }
  query.is_oldest_first = reader.varint() != 0;
  for (uint64_t count = reader.varint(); count > 0 && reader.ok(); --count) query.namespaces.push_back(reader.varint());
  for (uint64_t count = reader.varint(); count > 0 && reader.ok(); --count) query.ids.insert(reader.varint());
  if (reader.varint() != 0) {
    query.readable = keyspace::KeySet::decode(reader.sized());
    if (!query.readable) return std::nullopt;
  }
  if (!reader.rest().empty()) {
    query.task = reader.sized();
    if (query.task.empty()) return std::nullopt;
  }
  if (!reader.finished() || query.limit == 0 || query.limit > kQueryLimitMax) return std::nullopt;
  return query;
}

std::string encode(const Answer& answer) {
  std::string out;
  ByteWriter writer(out);
  writer.varint(answer.has_more ? 1 : 0);
  encode(Mark{answer.as_of, answer.began_ms}, writer);
  encode(answer.gaps, writer);
  for (const std::string& record : answer.records) writer.raw(record);
  return out;
}

std::optional<Answer> decode_answer(ByteView bytes) {
  ByteReader reader(bytes);
  Answer answer{.has_more = reader.varint() != 0};
  const Mark mark = decode_mark(reader);
  answer.as_of = mark.index;
  answer.began_ms = mark.ms;
  answer.gaps = decode_gaps(reader);
  while (!reader.rest().empty()) {
    Record record;
    if (!decode(reader, record) || answer.records.size() == kQueryLimitMax) return std::nullopt;
    answer.records.push_back(encode(record));
  }
  if (!reader.ok() || (answer.has_more && answer.records.empty())) return std::nullopt;
  return answer;
}

}  // namespace conclave::timeline
