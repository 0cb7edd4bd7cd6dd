// Tracks the expected and the received output of watch streams. The expectation comes from a watch of all keys, so that
// the streams are compared only when everything has arrived.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "etcd/rpc.pb.h"
#include "net/client.h"
#include "tests/etcd/differential/http.h"

namespace conclave::differential {

struct WrittenEvent {
  int64_t revision = 0;
  bool is_delete = false;
  std::string key;
};

// Models one stream's watchers and counts the lines that they must produce. A line is an event or a response without
// events.
class ExpectedStream {
 public:
  void begin() { *this = {}; }
  void take(const etcdserverpb::WatchRequest& request, int64_t revision, int64_t compacted,
            const std::vector<WrittenEvent>& written);
  void written(const WrittenEvent& event);
  [[nodiscard]] uint64_t lines() const { return lines_; }
  // Returns whether a watcher that started before `revision` may still be catching up.
  [[nodiscard]] bool may_be_behind(int64_t revision) const;
  // Returns false if the request uses the id of a watcher that compaction ended.
  [[nodiscard]] bool may_take(const etcdserverpb::WatchRequest& request) const;
  // Returns whether the stream has watchers and none of them started in the past.
  [[nodiscard]] bool is_from_now() const;
  // Returns whether a watcher starts after `revision`. That suppresses progress responses, except in etcd 3.4.
  [[nodiscard]] bool begins_ahead(int64_t revision) const;

 private:
  struct Watcher {
    std::string key;
    std::string end;
    int64_t start = 0;
    bool no_put = false;
    bool no_delete = false;
    bool is_from_now = false;
    bool is_silent = false;  // started in the past and has had no events
    bool is_ended = false;   // ended by compaction, although etcd keeps its id reserved
    [[nodiscard]] bool wants(const WrittenEvent& event) const;
  };
  [[nodiscard]] bool is_ended(int64_t id) const;

  std::map<int64_t, Watcher> watchers_;
  int64_t next_id_ = 0;
  uint64_t lines_ = 0;
};

// The output that one server has sent on a stream.
struct SaidStream {
  std::unique_ptr<net::ClientCall> call;
  std::unique_ptr<HttpClient> http;
  std::map<int64_t, std::vector<std::string>> lines;  // each watcher's lines since the last comparison
  std::map<int64_t, int64_t> parts;                   // each watcher's partly received revision
  std::map<int64_t, int64_t> newest;                  // each watcher's newest revision
  uint64_t count = 0;                                 // the total number of lines
};

}  // namespace conclave::differential
