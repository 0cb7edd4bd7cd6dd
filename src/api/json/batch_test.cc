#include "api/json/batch.h"

#include <map>
#include <sstream>

#include "api/testing/namespaces.h"
#include "base/base64.h"

namespace conclave::api {
namespace {

// Plays the connection of one batch.
class SentBatch final : public net::HttpResponder {
 public:
  SentBatch(Service& service, std::string lines, const std::string& token)
      : handler_(service.open_http({.method = "POST",
                                    .target = std::string(kBatchRoute),
                                    .body = std::move(lines),
                                    .fields = {{"authorization", token}}},
                                   *this)) {}
  SentBatch(const SentBatch&) = delete;
  SentBatch& operator=(const SentBatch&) = delete;
  ~SentBatch() override { hang_up(); }

  void hang_up() {
    if (!std::exchange(has_ended, true)) handler_->on_cancel();
  }
  void answer(const net::HttpResponse& response) override {
    begin(response);
    send(response.body);
    finish();
  }
  void begin(const net::HttpResponse& head) override { EXPECT_EQ(std::exchange(status, head.status), 0); }
  void send(std::string_view piece) override {
    EXPECT_FALSE(has_ended);
    body += piece;
    unread_bytes += piece.size();
    ++pieces;
  }
  void finish() override { EXPECT_FALSE(std::exchange(has_ended, true)); }
  [[nodiscard]] size_t queued_bytes() const override { return unread_bytes; }
  void read() {
    unread_bytes = 0;
    if (!has_ended) handler_->on_drained();
  }

  // Returns the status of each call that has been answered, by its index.
  [[nodiscard]] std::map<int, int> statuses() const {
    std::map<int, int> found;
    std::istringstream lines(body);
    int index = 0;
    int code = 0;
    for (std::string rest; lines >> index >> code && std::getline(lines, rest);) {
      EXPECT_TRUE(found.emplace(index, code).second);
    }
    return found;
  }
  [[nodiscard]] size_t count_of(int wanted) const {
    return std::ranges::count_if(statuses(), [wanted](const auto& each) { return each.second == wanted; });
  }

  int status = 0;
  std::string body;
  size_t pieces = 0;
  size_t unread_bytes = 0;
  bool has_ended = false;

 private:
  std::unique_ptr<net::HttpHandler> handler_;
};

class BatchTest : public testing::NamespacesFixture {
 protected:
  using Statuses = std::map<int, int>;

  std::unique_ptr<SentBatch> batch(const std::string& user, std::string lines) {
    auto sent = std::make_unique<SentBatch>(cluster_.service(server_id_), std::move(lines), tokens_[user]);
    cluster_.advance(std::chrono::milliseconds(1));
    return sent;
  }
  static std::string put_line(const std::string& key, size_t bytes = 1) {
    return fmt::format(R"(/v3/kv/put {{"key":"{}","value":"{}"}})", to_base64(key),
                       to_base64(std::string(bytes, 'v'))) +
           "\n";
  }
  static std::string times(size_t count, const std::string& line) {
    std::string lines;
    for (size_t each = 0; each < count; ++each) lines += line;
    return lines;
  }
  static std::string acquire_line(int64_t session, const std::string& name) {
    return fmt::format(R"(/v1/lock/acquire {{"identity":{{"session":{},"secret":"{}","incarnation":1,"sequence":1}},)"
                       R"("acquire":{{"names":["{}"]}}}})",
                       session, to_base64(testing::secret_of(session)), name) +
           "\n";
  }
};

TEST_F(BatchTest, WritesTakeEffectInOrderAndAreAnsweredTogether) {
  const auto sent = batch("", put_line("k", 1) + "\r\n" + put_line("k", 2) + put_line("k", 3));
  EXPECT_EQ(sent->statuses(), (Statuses{{0, 200}, {1, 200}, {2, 200}}));
  EXPECT_EQ(sent->pieces, 1U);
  EXPECT_TRUE(batch("", R"(/v3/kv/range {"key":"aw=="})")->body.contains(R"("value":"dnZ2")"));
}

TEST_F(BatchTest, ABadCallHarmsNoOther) {
  const auto sent = batch("", "/v1/nothing {}\n/v3/watch {}\n/v3/kv/put [\n/v1/batch {}\n" + put_line("k"));
  EXPECT_EQ(sent->statuses(), (Statuses{{0, 404}, {1, 400}, {2, 400}, {3, 404}, {4, 200}}));
  EXPECT_TRUE(sent->has_ended && exists("k"));
}

TEST_F(BatchTest, NothingOfABadBatchIsDone) {
  for (const std::string& lines : {put_line("k") + "/v3/kv/put {\n}\n", times(kBatchCallsMax + 1, put_line("k"))}) {
    const auto sent = batch("", lines);
    EXPECT_EQ(sent->status, 400);
    EXPECT_TRUE(sent->body.contains("nothing of the batch was done")) << sent->body;
  }
  EXPECT_FALSE(exists("k"));
  EXPECT_EQ(batch("", "")->status, 200);
  EXPECT_EQ(batch("", times(kBatchCallsMax, put_line("k")))->count_of(200), kBatchCallsMax);
}

TEST_F(BatchTest, EachCallHasItsOwnAccessCheckAndLimits) {
  enable();
  EXPECT_EQ(batch("", put_line("a/1") + put_line("a/2"))->count_of(200), 0U);
  limit_ann("stored_bytes: 3000");
  EXPECT_EQ(batch("ann", put_line("a/1") + put_line("b/1") + put_line("a/2", 5000))->statuses(),
            (Statuses{{0, 200}, {1, 403}, {2, 429}}));
  limit_ann("written_bytes_per_second: 1000");
  const auto flood = batch("ann", times(200, put_line("a/1", 100)));
  EXPECT_LT(flood->count_of(200), 20U) << "the others wait for the rate";
  cluster_.advance(std::chrono::seconds(3));
  EXPECT_GT(flood->count_of(429), 150U);
}

TEST_F(BatchTest, ACallThatWaitsHoldsUpNoOtherAndEndsWithTheConnection) {
  for (const int64_t session : {1, 2, 3}) ASSERT_EQ(open_session("", session), "OK");
  const int64_t token = hold("", 1, "lock");
  const auto leaving = batch("", acquire_line(2, "lock") + put_line("k"));
  const auto staying = batch("", acquire_line(3, "lock") + put_line("k"));
  EXPECT_EQ(leaving->statuses(), (Statuses{{1, 200}}));
  leaving->hang_up();
  cluster_.advance(std::chrono::milliseconds(1));
  ASSERT_EQ(release("", 1, "lock", token), "OK");
  EXPECT_EQ(staying->statuses(), (Statuses{{0, 200}, {1, 200}}));
  EXPECT_TRUE(staying->has_ended);
}

TEST_F(BatchTest, LargeRangesAreAnsweredAsTheClientReads) {
  ASSERT_EQ(batch("", put_line("k", 1'000'000))->count_of(200), 1U);
  const auto sent = batch("", times(30, "/v3/kv/range {\"key\":\"aw==\"}\n"));
  EXPECT_FALSE(sent->has_ended);
  for (int reads = 0; reads < 100 && !sent->has_ended; ++reads) {
    sent->read();
    cluster_.advance(std::chrono::milliseconds(1));
  }
  EXPECT_EQ(sent->count_of(200), 30U);
}

}  // namespace
}  // namespace conclave::api
