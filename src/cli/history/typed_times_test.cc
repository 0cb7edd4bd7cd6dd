#include "cli/history/typed_times.h"

#include <cstdlib>

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace conclave::cli {
namespace {

// 2026-10-25 12:00 UTC. That morning, the clocks of this zone went back from 03:00 to 02:00.
constexpr int64_t kNowMs = 1'792'929'600'000;

void set_zone(const char* zone) {
  ::setenv("TZ", zone, 1);  // NOLINT(concurrency-mt-unsafe): the test has one thread
}

class TypedTimes : public ::testing::Test {
 protected:
  // A rule needs no zone files.
  void SetUp() override { set_zone("CET-1CEST,M3.5.0,M10.5.0/3"); }

  static std::string read(std::string_view typed) {
    const Result<TypedTime> time = parse_time(typed, kNowMs);
    if (!time) return time.error().message;
    return fmt::format("{} +{}", format_utc_time(time->first_ms), time->last_ms - time->first_ms + 1);
  }
};

TEST_F(TypedTimes, AreAsLongAsTheirLastUnit) {
  EXPECT_EQ(read("03:00"), "2026-10-25T02:00:00.000Z +60000");
  EXPECT_EQ(read(" 3AM "), "2026-10-25T02:00:00.000Z +60000");
  EXPECT_EQ(read("10:56 a.m."), read("10:56"));
  EXPECT_EQ(read("12:04 P.M. UTC"), read("12:04 UTC"));
  EXPECT_EQ(read("9 a.m...10:56 a.m."), read("09:00..10:56"));
  EXPECT_EQ(read("12:04:05 pm"), "2026-10-25T11:04:05.000Z +1000");
  EXPECT_EQ(read("2026-01-31T03:00:00.250999Z"), "2026-01-31T03:00:00.250Z +1");
  EXPECT_EQ(read("@1792929600"), "2026-10-25T12:00:00.000Z +1000");
  EXPECT_EQ(read("today"), "2026-10-24T22:00:00.000Z +90000000");
  EXPECT_EQ(read("2026-03-29"), "2026-03-28T23:00:00.000Z +82800000");
}

TEST_F(TypedTimes, LieInThePast) {
  EXPECT_EQ(read("23:30"), "2026-10-24T21:30:00.000Z +60000");
  EXPECT_EQ(read("yesterday 12am"), "2026-10-23T22:00:00.000Z +60000");
  EXPECT_EQ(read("13:00"), "2026-10-25T12:00:00.000Z +60000");
  for (const char* typed : {"90m", "-1h30m", "90 min ago"}) EXPECT_EQ(read(typed), "2026-10-25T10:30:00.000Z +1");
  EXPECT_EQ(read("now"), "2026-10-25T12:00:00.000Z +1");
}

TEST_F(TypedTimes, MayNameTheirZone) {
  EXPECT_EQ(read("03:00 UTC"), "2026-10-25T03:00:00.000Z +60000");
  EXPECT_EQ(read("2026-06-01 03:00 +05:30"), "2026-05-31T21:30:00.000Z +60000");
  EXPECT_EQ(read("05:00-0800"), "2026-10-24T13:00:00.000Z +60000");
  EXPECT_EQ(read("02:30 CEST"), "2026-10-25T00:30:00.000Z +60000");
  EXPECT_EQ(read("02:30 cet"), "2026-10-25T01:30:00.000Z +60000");
}

TEST_F(TypedTimes, MayBeTheOutputOfDate) {
  for (const char* typed :
       {"Mon Oct  5 20:35:16 CEST 2026", "Mon Oct  5 06:35:16 PM UTC 2026", "Mon  5 Oct 18:35:16 UTC 2026",
        "Mon, 05 Oct 2026 20:35:16 +0200", "Mon Oct 5 14:35:16 2026 -0400", "2026-10-05T20:35:16+02:00"}) {
    EXPECT_EQ(read(typed), "2026-10-05T18:35:16.000Z +1000") << typed;
  }
  EXPECT_EQ(read("2026-10-05T18:35:16,246621758+00:00"), "2026-10-05T18:35:16.246Z +1");
  EXPECT_EQ(parse_time("1970-01-01", kNowMs), (TypedTime{-3'600'000, 82'799'999}));
  EXPECT_TRUE(parse_time("1900-01-01", kNowMs));
  for (const char* typed : {"Oct 5 20:35", "Feb 30 2026", "mon"})
    EXPECT_TRUE(read(typed).contains("is not a time")) << typed;
}

TEST_F(TypedTimes, MayComeFromABrowserOrFromGo) {
  for (const char* typed :
       {"Thu Oct 15 2026 20:35:16 GMT+0200 (Central European Summer Time)", "Thu, 15 Oct 2026 18:35:16 GMT",
        "10/15/2026, 8:35:16\u202fPM", "15/10/2026, 20:35:16", "15.10.2026, 20:35:16", "2026/10/15 20:35:16",
        "Oct 15, 2026, 8:35:16 PM", "2026-10-15 18:35:16 +0000 UTC", "2026-10-15 15:35:16 -0300 -03 m=+0.000012",
        "Thu Oct 15 14:35:16 -0400 2026"}) {
    EXPECT_EQ(read(typed), "2026-10-15T18:35:16.000Z +1000") << typed;
  }
  EXPECT_TRUE(read("10/5/2026, 8:35:16 PM").contains("write 2026-10-05 or 2026-05-10"));
}

TEST_F(TypedTimes, MayBeAnyThatWePrint) {
  set_zone("America/Chicago");
  for (const char* typed : {"Sun 2026-03-29 03:00 CEST", "Sun 2026-03-29 03:00 CEST (02:30 does not exist)",
                            "Sun 2026-03-29 06:45 +0545", "Sat 2026-03-28 22:00 -03", "2026-03-29 10:00 Asia/Tokyo",
                            "2026-03-28 21:00 America/New_York", "before 2026-03-28 20:00", "2026-03-28 20:00"}) {
    EXPECT_EQ(read(typed), "2026-03-29T01:00:00.000Z +60000") << typed;
  }
  for (const char* typed : {"20260129T010000Z", "20260129-010000", "2026-01-29T01:00:00Z", "2026-01-28 19:00:00 CST"})
    EXPECT_EQ(read(typed), "2026-01-29T01:00:00.000Z +1000") << typed;
  EXPECT_EQ(read("03:00:01..03:00:09 UTC"), "2026-10-25T03:00:01.000Z +9000");
  EXPECT_EQ(read("1792929600250"), "2026-10-25T12:00:00.250Z +1");
}

TEST_F(TypedTimes, MayBeAnyThatTheManualNames) {
  EXPECT_EQ(read("1h"), "2026-10-25T11:00:00.000Z +1");
  EXPECT_EQ(read("yesterday"), "2026-10-23T22:00:00.000Z +86400000");
  EXPECT_EQ(read("yesterday 23:30"), "2026-10-24T21:30:00.000Z +60000");
  EXPECT_EQ(read("today 23:30"), "2026-10-25T22:30:00.000Z +60000");
  EXPECT_EQ(read("03:58:11..04:04:40"), "2026-10-25T02:58:11.000Z +390000");
  EXPECT_EQ(read("yesterday 03:00..yesterday 04:00 UTC"), "2026-10-24T03:00:00.000Z +3660000");
  for (const char* zone : {"+02:00", "+0200", "+02", "GMT+2", "Europe/Berlin", "CEST", "SAST"})
    EXPECT_EQ(read(fmt::format("2026-10-15 20:35 {}", zone)), "2026-10-15T18:35:00.000Z +60000") << zone;
  EXPECT_EQ(read("2026-10-15 3:35 America/Chicago"), "2026-10-15T08:35:00.000Z +60000");
  EXPECT_EQ(read("2026-10-15 18:35:16.246621758 +0000 UTC m=+0.000012"), "2026-10-15T18:35:16.246Z +1");
  EXPECT_EQ(read("Thu 15 Oct 2026 08:35:16 PM CEST"), "2026-10-15T18:35:16.000Z +1000");
}

TEST_F(TypedTimes, NeedAKnownZone) {
  for (const char* zone : {"", "UTC", ":Etc/UTC", "UTC0", "CET-1CEST", "<+0530>-5:30", "EST5EDT4,M3.2.0,M11.1.0"}) {
    set_zone(zone);
    EXPECT_TRUE(parse_time("03:00", kNowMs)) << zone;
  }
  for (const char* zone : {"Europe/Berln", "Europe", "CEST", "+02:00", "UTC+99", "zone.tab", "<+03"}) {
    set_zone(zone);
    EXPECT_TRUE(read("03:00").starts_with(fmt::format("TZ names the zone '{}'", zone))) << read("03:00");
  }
}

TEST_F(TypedTimes, AreNeverGuessed) {
  EXPECT_EQ(read("02:30"), "'02:30' came twice, because the clocks were changed: add CEST or CET");
  EXPECT_EQ(read("2026-03-29 02:30"), "the clocks skipped '2026-03-29 02:30' in this zone");
  for (const char* typed : {"03:00 PST", "03:00 CST", "2026-07-01 03:00 IST"})
    EXPECT_TRUE(read(typed).contains("is ambiguous")) << read(typed);
  EXPECT_TRUE(read("03:00 XYZ").contains("does not end with a known zone"));
  for (const char* typed : {"", "3", "24:00", "3:0", "13pm", "2026-02-30", "10/25", "@", "soon", "mon 03:00", "..",
                            "04:00..03:00", "1,5h", "infinite-future", "10/5/26", "today 2026-10-15"}) {
    EXPECT_TRUE(read(typed).contains("is not a time")) << typed << ": " << read(typed);
  }
}

TEST_F(TypedTimes, ShowTheirDayAndZoneIfThoseDiffer) {
  EXPECT_EQ(format_local_time(kNowMs, kNowMs), "13:00:00");
  EXPECT_EQ(format_local_time(kNowMs - 12 * 3'600'000, kNowMs), "02:00:00 CEST");
  EXPECT_EQ(format_local_time(kNowMs + 24 * 3'600'000, kNowMs), "2026-10-26 13:00:00");
}

}  // namespace
}  // namespace conclave::cli
