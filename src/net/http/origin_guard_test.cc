#include "net/http/origin_guard.h"

#include <gtest/gtest.h>

namespace conclave::net {
namespace {

using Fields = std::vector<std::pair<std::string, std::string>>;

// Returns the text of the refusal, or "" if the request is allowed.
std::string refusal(const std::string& authority, Fields fields, const std::string& method = "POST") {
  const OriginGuard guard({"Db.Example.org", "127.0.0.1"});
  const auto refused =
      guard.refusal({.method = method, .target = "/", .fields = std::move(fields), .authority = authority});
  if (!refused) return "";
  EXPECT_EQ(refused->status, 403);
  EXPECT_FALSE(refused->body.empty());
  return refused->body;
}
bool is_allowed(const std::string& authority, const std::string& origin) {
  return refusal(authority, {{"origin", origin}}).empty();
}

TEST(OriginGuard, ProgramsNoticeNothing) {
  EXPECT_EQ(refusal("anything.example:1", {{"user-agent", "curl"}}), "");
  EXPECT_EQ(refusal("http://127.0.0.1:2379", {}), "") << "a Go client's authority";
  EXPECT_EQ(refusal("", {}), "");
}

TEST(OriginGuard, APageOfThisServerMayChangeThings) {
  EXPECT_TRUE(is_allowed("127.0.0.1:2379", "http://127.0.0.1:2379"));
  EXPECT_TRUE(is_allowed("localhost:2379", "http://localhost:2379"));
  EXPECT_TRUE(is_allowed("LocalHost:2379", "http://localhost:2379"));
  EXPECT_TRUE(is_allowed("[::1]:2379", "https://[0:0::1]:2379"));
  EXPECT_TRUE(is_allowed("db.example.org.:2379", "http://DB.example.org:2379"));
  EXPECT_EQ(refusal("127.0.0.1:1", {{"origin", "http://127.0.0.1:1"}, {"sec-fetch-site", "same-origin"}}), "");
  EXPECT_EQ(refusal("127.0.0.1:1", {{"sec-fetch-site", "none"}}), "") << "typed into the browser's address bar";
}

TEST(OriginGuard, ADefaultPortMayBeLeftOut) {
  EXPECT_TRUE(is_allowed("127.0.0.1:80", "http://127.0.0.1"));
  EXPECT_TRUE(is_allowed("127.0.0.1", "http://127.0.0.1:80"));
  EXPECT_TRUE(is_allowed("127.0.0.1", "https://127.0.0.1")) << "TLS may end at a proxy";
  EXPECT_TRUE(is_allowed("127.0.0.1:443", "https://127.0.0.1"));
  EXPECT_TRUE(is_allowed("127.0.0.1:", "http://127.0.0.1"));
  EXPECT_FALSE(is_allowed("127.0.0.1:80", "https://127.0.0.1"));
  EXPECT_FALSE(is_allowed("127.0.0.1", "http://127.0.0.1:2379"));
}

TEST(OriginGuard, OtherPagesMayNot) {
  for (const std::string origin :
       {"http://evil.example", "http://127.0.0.1", "http://127.0.0.1:2380", "http://127.0.0.2:2379",
        "http://127.0.0.1:2379.evil.example", "http://127.0.0.1:2379@evil.example",
        "http://evil.example#127.0.0.1:2379", "null", "", "127.0.0.1:2379", "chrome-extension://127.0.0.1:2379",
        "http://127.0.0.1:2379/", "http://127.0.0.1:2379 http://evil.example", "http://[::1", "http://:2379",
        "http://127.0.0.1:99999"}) {
    EXPECT_FALSE(is_allowed("127.0.0.1:2379", origin)) << origin;
  }
  for (const std::string site : {"cross-site", "same-site", "", "Same-Origin, cross-site"}) {
    EXPECT_NE(refusal("127.0.0.1:1", {{"sec-fetch-site", site}}), "") << site;
    EXPECT_NE(refusal("127.0.0.1:1", {{"origin", "http://127.0.0.1:1"}, {"sec-fetch-site", site}}), "") << site;
  }
  const std::string own = "http://127.0.0.1:1";
  EXPECT_NE(refusal("127.0.0.1:1", {{"origin", own}, {"origin", "http://evil.example"}}), "");
  EXPECT_NE(refusal("127.0.0.1:1", {{"origin", own}, {"origin", own}}), "") << "a browser sends one";
  EXPECT_NE(refusal("127.0.0.1:1", {{"sec-fetch-site", "none"}, {"sec-fetch-site", "cross-site"}}), "");
  EXPECT_EQ(refusal("127.0.0.1:1", {{"origin", "http://evil.example"}}, "GET"), "")
      << "its page cannot read the answer";
  EXPECT_NE(refusal("127.0.0.1:1", {{"origin", "http://evil.example"}}, "OPTIONS"), "");
}

TEST(OriginGuard, UnknownHostNamesAreRefused) {
  for (const std::string authority : {"evil.example:2379", "evil.example", "localhost.evil.example", "xdb.example.org",
                                      "127.0.0.1.evil.example", "db.example.org..", "", ":2379", "a b:1", "[::1:1"}) {
    EXPECT_FALSE(is_allowed(authority, "http://" + authority)) << authority;
    EXPECT_NE(refusal(authority, {{"sec-fetch-site", "none"}}, "GET"), "") << authority;
    EXPECT_NE(refusal(authority, {{"sec-fetch-site", "same-origin"}}, "HEAD"), "") << authority;
  }
}

TEST(OriginGuard, RefusalsExplainTheFix) {
  EXPECT_EQ(
      refusal("Ui.example:80", {{"sec-fetch-site", "none"}}, "GET"),
      "a web page asked for 'ui.example', which is not known as a name of this server: if it is one, or a proxy's "
      "in front of it, start the server with --allowed-hosts ui.example\n");
  EXPECT_EQ(refusal("127.0.0.1:1", {{"origin", "http://evil.example\x80<b>"}}),
            "a web page of another server may change nothing here (Origin: http://evil.example?<b>, asked for "
            "127.0.0.1:1). A program should not send this header; a proxy in front must pass on the header Host\n");
}

TEST(OriginGuard, HostsAreListedAsPeopleWriteThem) {
  EXPECT_EQ(parse_hosts(" Ui.example. ,,[::1], 192.0.2.1,").value(),
            (std::vector<std::string>{"ui.example", "::1", "192.0.2.1"}));
  EXPECT_TRUE(parse_hosts("").value().empty());
  EXPECT_TRUE(parse_hosts(" ").value().empty());
  for (const std::string odd : {"http://ui.example", "ui.example:443", "ui.example/x", "*.example", "a b"}) {
    const auto parsed = parse_hosts("fine," + odd);
    ASSERT_FALSE(parsed) << odd;
    EXPECT_EQ(parsed.error().code, ErrorCode::kInvalidArgument);
    EXPECT_EQ(parsed.error().message,
              "--allowed-hosts: '" + odd + "' is not the name of a host: omit the scheme, port and path");
  }
}

}  // namespace
}  // namespace conclave::net
