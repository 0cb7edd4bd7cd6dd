// tests/server/calendar compares thousands of expressions with another implementation.
#include "calendar/recurrence.h"

#include <gtest/gtest.h>

#include "calendar/zone_files.h"

namespace conclave::calendar {
namespace {

constexpr UnixSeconds kBeforeSummer = 1'806'100'000;  // Fri 2027-03-26 22:26 UTC
constexpr UnixSeconds kBeforeWinter = 1'824'933'600;  // Sat 2027-10-30 22:00 UTC

std::string next_runs(std::string_view expression, std::string_view zone, UnixSeconds after, int count = 3) {
  const Recurrence recurrence = Recurrence::parse(expression, zone).value();
  std::string text;
  for (int i = 0; i < count; ++i) {
    after = recurrence.next_after(after).value_or(0);
    const std::string note = recurrence.note_on(after);
    text += (i == 0 ? "" : ", ") + recurrence.zone().describe(after) + (note.empty() ? "" : " (" + note + ")");
  }
  return text;
}

TEST(Recurrence, AFixedTimeThatIsSkippedRunsAtTheChange) {
  EXPECT_EQ(next_runs("30 2 * * *", "Europe/Berlin", kBeforeSummer),
            "Sat 2027-03-27 02:30 CET, Sun 2027-03-28 03:00 CEST (02:30 does not exist), Mon 2027-03-29 02:30 CEST");
  EXPECT_EQ(next_runs("0,30 2,3 28 3 *", "Europe/Berlin", kBeforeSummer, 2),
            "Sun 2027-03-28 03:00 CEST (02:00 does not exist), Sun 2027-03-28 03:30 CEST");
}

TEST(Recurrence, AFixedTimeThatIsRepeatedRunsOnce) {
  EXPECT_EQ(next_runs("30 2 * * *", "Europe/Berlin", kBeforeWinter, 2),
            "Sun 2027-10-31 02:30 CEST (02:30 comes twice, and runs once), Mon 2027-11-01 02:30 CET");
  const UnixSeconds in_second_pass = kBeforeWinter + int64_t{3} * 3600 + 600;
  EXPECT_EQ(next_runs("30 2 * * *", "Europe/Berlin", in_second_pass, 1), "Mon 2027-11-01 02:30 CET");
}

TEST(Recurrence, AStarGoesOnThroughTheRepeatedHour) {
  EXPECT_EQ(next_runs("30 * * * *", "Europe/Berlin", kBeforeWinter + 7200),
            "Sun 2027-10-31 02:30 CEST, Sun 2027-10-31 02:30 CET, Sun 2027-10-31 03:30 CET");
}

TEST(Recurrence, PeriodsAreCountedFrom1970) {
  EXPECT_EQ(next_runs("@every 90s", "Asia/Kathmandu", kBeforeWinter, 2),
            "Sun 2027-10-31 03:46:30 +0545, Sun 2027-10-31 03:48 +0545");
}

TEST(Recurrence, OtherSpellingsMeanTheSame) {
  for (const auto& [one, other] :
       {std::pair("@Daily", "0 0 * * *"), std::pair(" 0\t9 * JAN,march Monday-fri\n", "0 9 * 1,3 1-5"),
        std::pair("0 0 * * fri-sun", "0 0 * * 0,5,6"), std::pair("5/20 * * * *", "5,25,45 * * * *"),
        std::pair("*/60 * * * *", "@hourly"), std::pair("0 0 * * 7", "@weekly")}) {
    EXPECT_EQ(next_runs(one, "UTC", kBeforeSummer, 20), next_runs(other, "UTC", kBeforeSummer, 20)) << one;
  }
}

TEST(Recurrence, RefusalsNameTheCause) {
  const auto refusal = [](std::string_view expression, std::string_view zone) {
    const Result<Recurrence> parsed = Recurrence::parse(expression, zone);
    return parsed ? "accepted" : parsed.error().message;
  };
  for (const auto& [expression, cause] : {std::pair("", "5 fields"),
                                          {"* * * * * *", "@every 10s"},
                                          {"0 30 9 * * MON-FRI", "write '30 9 * * mon-fri'"},
                                          {"0 0 12 1 * ?", "write '0 12 1 * *'"},
                                          {"0 0 9 13 * FRI", "would differ"},
                                          {"0 0 9 * * */2", "would differ"},
                                          {"15 0 9 * * *", "@every 10s"},
                                          {"60 * * * *", "the minute '60'"},
                                          {"0 24 * * *", "the hour '24'"},
                                          {"0 0 0 * *", "the day of the month '0'"},
                                          {"0 0 * * mo", "the day of the week 'mo'"},
                                          {"0 0 LW * *", "not supported"},
                                          {"0 0 L-2 * *", "L only as the day"},
                                          {"0 0 * * 5L", "L only as the day"},
                                          {"1,,2 * * * *", "the minute ''"},
                                          {"0 22-2 * * *", "22-23,0-2"},
                                          {"*/0 * * * *", "the step"},
                                          {"*/90 * * * *", "@every 90m"},
                                          {"0 0 30 2 *", "never fires"},
                                          {"0 0 31 4,6 */2", "never fires"},
                                          {"@reboot", "is not @yearly"},
                                          {"@every 0s", "at least one"},
                                          {"@every 1500ms", "whole number"},
                                          {"@every 5", "needs a unit"},
                                          {"CRON_TZ=UTC 0 0 * * *", "time zone"},
                                          {"0 0 * * \x1b", "ASCII"}}) {
    EXPECT_TRUE(refusal(expression, "UTC").contains(cause)) << expression << ": " << refusal(expression, "UTC");
  }
  for (const char* const zone : {"europe/berlin", "Berlin"})
    EXPECT_TRUE(refusal("@daily", zone).ends_with("did you mean Europe/Berlin?"));
  for (const char* const zone : {"", "localtime", "/usr/share/zoneinfo/UTC", "../zoneinfo/UTC", "CEST", "+02:00"})
    EXPECT_TRUE(refusal("@daily", zone).starts_with("there is no time zone")) << zone;
}

TEST(Recurrence, LIsTheLastDayOfEachMonth) {
  EXPECT_EQ(next_runs("0 0 L 2,4 *", "UTC", kBeforeSummer),
            "Fri 2027-04-30 00:00 UTC, Tue 2028-02-29 00:00 UTC, Sun 2028-04-30 00:00 UTC");
}

TEST(TimeZones, NoHintHasTheOppositeSignAndMisleadingNamesGetAWarning) {
  for (const char* const zone : {"GMT+2", "gmt-10", "UTC+2", "etc/gmt+2"})
    EXPECT_FALSE(TimeZone::named(zone).error().message.contains("did you mean")) << zone;
  EXPECT_TRUE(warning_about_zone("EST").contains("America/New_York"));
  EXPECT_TRUE(warning_about_zone("MST").contains("America/Denver"));
  EXPECT_TRUE(warning_about_zone("Etc/GMT+2").contains("is UTC-2"));
  for (const char* const zone : {"", "UTC", "Etc/GMT", "Etc/GMT0", "Etc/GMT+0", "EST5EDT"})
    EXPECT_EQ(warning_about_zone(zone), "");
}

TEST(TimeZones, OnlyWhatIsFormattedAsUtcIsParsed) {
  EXPECT_EQ(parse_utc(format_utc(kBeforeSummer)), kBeforeSummer);
  for (const char* const text : {"", "2027-02-30T00:00:00Z", "1969-12-31T23:59:59Z", "2027-01-01 00:00:00Z"})
    EXPECT_FALSE(parse_utc(text)) << text;
}

TEST(Recurrence, TimesThatTheZoneAlwaysSkipsNeverCome) {
  EXPECT_FALSE(Recurrence::parse("* 2 25-31 3 */7", "Europe/Berlin").value().next_after(kBeforeSummer));
  EXPECT_EQ(next_runs("0 0 29 2 */7", "UTC", kBeforeSummer, 2), "Sun 2032-02-29 00:00 UTC, Sun 2060-02-29 00:00 UTC");
  EXPECT_FALSE(Recurrence::parse("@daily", "UTC").value().next_after(kEndOfTime - 1));
}

TEST(Recurrence, CountingAgreesWithListingInEveryZone) {
  ASSERT_GT(zone_files().size(), 400U);
  const UnixSeconds until = kBeforeSummer + 20 * kSecondsPerDay;
  for (const ZoneFile& zone : zone_files()) {
    for (const char* const expression : {"15,45 0-3,23 * * 0,5", "*/30 0-3 * * 0"}) {
      const Result<Recurrence> recurrence = Recurrence::parse(expression, zone.name);
      ASSERT_TRUE(recurrence) << zone.name;
      Recurrence::Tally listed;
      for (auto due = recurrence->next_after(kBeforeSummer); due && *due <= until; due = recurrence->next_after(*due))
        listed = {.count = listed.count + 1, .last = *due, .before_last = listed.last};
      const Recurrence::Tally counted = recurrence->tally(kBeforeSummer, until);
      EXPECT_EQ(std::tie(counted.count, counted.last, counted.before_last),
                std::tie(listed.count, listed.last, listed.before_last))
          << zone.name << " " << expression;
    }
  }
}

}  // namespace
}  // namespace conclave::calendar
