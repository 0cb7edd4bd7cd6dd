#include "text/quantities.h"

#include <gtest/gtest.h>

#include <initializer_list>
#include <utility>

#include "text/durations.h"
#include "text/rates.h"
#include "text/sizes.h"

namespace conclave {
namespace {

using namespace std::chrono_literals;

constexpr uint64_t kKiB = 1024;
constexpr uint64_t kMiB = kKiB * 1024;
constexpr uint64_t kGiB = kMiB * 1024;

template <class Value>
using Rows = std::initializer_list<std::pair<std::string_view, Value>>;

// `refused` pairs each text with words of its cause.
template <class Value, class Parse>
void expect_table(const Parse& parse, Rows<Value> accepted, Rows<std::string_view> refused) {
  for (const auto& [typed, value] : accepted) {
    const Result<Value> parsed = parse(typed);
    ASSERT_TRUE(parsed) << parsed.error().message;
    EXPECT_EQ(*parsed, value) << typed;
  }
  for (const auto& [typed, cause] : refused) {
    const Result<Value> parsed = parse(typed);
    ASSERT_FALSE(parsed) << typed;
    const std::string& message = parsed.error().message;
    EXPECT_EQ(parsed.error().code, ErrorCode::kInvalidArgument);
    EXPECT_TRUE(message.starts_with(fmt::format("'{}' ", typed)) && message.contains(cause)) << message;
  }
}

auto size_parser(SizeRules rules) {
  return [rules](std::string_view typed) { return parse_size(typed, rules); };
}

TEST(Durations, AreReadAsPeopleTypeThem) {
  expect_table<Duration>(parse_duration,
                         {{"0", 0s},
                          {" 0.0 ", 0s},
                          {"0s", 0s},
                          {"250ms", 250ms},
                          {"10s", 10s},
                          {"1m30s", 90s},
                          {"1h0m5s", 3605s},
                          {"500us", 500us},
                          {"7ns", 7ns},
                          {"1d", 24h},
                          {"366d", 8784h},
                          {"1s500ms", 1500ms},
                          {"30s1m", 90s},
                          {"1s1s", 2s},
                          {"010s", 10s},
                          {"0.5s", 500ms},
                          {".5s", 500ms},
                          {"1.5h", 90min},
                          {"1.1h", 66min},
                          {"0.001s", 1ms},
                          {"0.00005m", 3ms},
                          {"1.50000000000000000000000s", 1500ms},
                          {"5min", 5min},
                          {"5 s", 5s},
                          {"5S", 5s},
                          {"5M", 5min},
                          {"5MS", 5ms},
                          {"+1s", 1s},
                          {"\t10s \n", 10s},
                          {"1h 30m", 90min},
                          {"2 hours", 2h},
                          {"1 Hour 5 mins 2 secs", 3902s},
                          {"3 days", 72h},
                          {"2w", 336h},
                          {"20 milliseconds", 20ms}},
                         {{"", "not a duration"},
                          {"s", "not a duration"},
                          {".s", "not a duration"},
                          {"ten", "not a duration"},
                          {"none", "not a duration"},
                          {"1.2.3s", "not a duration"},
                          {"1 5s", "not a duration"},
                          {"1h-5m", "not a duration"},
                          {"1:30", "not a duration"},
                          {"10", "10 needs a unit"},
                          {"1h30", "30 needs a unit"},
                          {"1h0", "0 needs a unit"},
                          {"1x", "the units are"},
                          {"1ss", "the units are"},
                          {"1e3s", "the units are"},
                          {"1 month", "the units are"},
                          {"-1s", "negative"},
                          {"1,5h", "ambiguous"},
                          {"0.0001s", "finer than a millisecond"},
                          {"1.5ms", "finer than a millisecond"},
                          {"0.1ns", "finer than a millisecond"},
                          {"1.0000000000001s", "finer than a millisecond"},
                          {"401d", "more than 400 days"},
                          {"400d1s", "more than 400 days"},
                          {"400.5d", "more than 400 days"},
                          {"99999999999999999999s", "more than 400 days"},
                          {"9223372036854775807h", "more than 400 days"}});
}

TEST(Durations, AreFormattedExactly) {
  EXPECT_EQ(format_duration_flag(60min), "1h");
  EXPECT_EQ(format_duration_flag(90s), "90s");
  EXPECT_EQ(format_duration_flag(168h), "7d");
  EXPECT_EQ(format_duration_flag(1001ns), "1001ns");
  EXPECT_EQ(format_duration_flag(0s), "0s");
}

TEST(Sizes, AreReadAsPeopleTypeThem) {
  expect_table<uint64_t>(size_parser({}),
                         {{"0", 0},
                          {"512", 512},
                          {"1K", kKiB},
                          {"1KB", kKiB},
                          {"1KiB", kKiB},
                          {"1Ki", kKiB},
                          {"256mb", 256 * kMiB},
                          {" 256 MiB\t", 256 * kMiB},
                          {"0.25G", 256 * kMiB},
                          {".5k", 512},
                          {"1.5 GB", 1536 * kMiB},
                          {"1.1k", 1127},
                          {"268435456B", 256 * kMiB},
                          {"1 byte", 1},
                          {"2 Megabytes", 2 * kMiB},
                          {"2 gibibytes", 2 * kGiB},
                          {"2 kbytes", 2 * kKiB},
                          {"0k", 0},
                          {"1.k", kKiB},
                          {"8192T", kExactSizeMax}},
                         {{"", "not a size"},
                          {"M", "not a size"},
                          {"1e3", "not a size"},
                          {"1X", "not a size"},
                          {"1i", "not a size"},
                          {"1MM", "not a size"},
                          {"inf", "not a size"},
                          {"1M/s", "not a size"},
                          {"0x10", "leading zero"},
                          {"010", "leading zero"},
                          {" +0100MiB", "leading zero"},
                          {"00", "leading zero"},
                          {"1 000", "not a size"},
                          {"1Mbit", "not a size"},
                          {"-1", "negative"},
                          {"1,5G", "ambiguous"},
                          {"1.5", "finer than a byte"},
                          {"0.0001k", "finer than a byte"},
                          {"9000T", "too large"},
                          {"9000.5T", "too large"},
                          {"16E", "too large"},
                          {"18446744073709551616", "too large"}});
}

TEST(Sizes, MayFillSixtyFourBits) {
  expect_table<uint64_t>(size_parser({.max = UINT64_MAX}),
                         {{"0", 0},
                          {"1000", 1000},
                          {"1K", kKiB},
                          {"1KB", kKiB},
                          {"1KiB", kKiB},
                          {"+4g", 4 * kGiB},
                          {"1P", kGiB * kMiB},
                          {"15EiB", 15 * kGiB * kGiB},
                          {"18446744073709551615", UINT64_MAX},
                          {"0.5G", 512 * kMiB}},
                         {{"", "not a size"},
                          {"09G", "leading zero"},
                          {"-1", "negative"},
                          {"16E", "too large"},
                          {"18446744073709551616", "too large"},
                          {"0.5", "finer than a byte"}});
}

TEST(Sizes, CountInTheUnitOfTheFlag) {
  expect_table<uint64_t>(size_parser({.unit = kMiB, .min = kMiB, .max = 4 * kGiB}),
                         {{"64", 64 * kMiB}, {"4096", 4 * kGiB}, {"1.5 GB", 1536 * kMiB}, {"2048k", 2 * kMiB}},
                         {{"G", "not a size"},
                          {"0", "the least is 1MiB"},
                          {"4097", "the most is 4GiB"},
                          {"4.5G", "the most is 4GiB"},
                          {"0.5", "not a multiple of 1MiB"},
                          {"100k", "not a multiple of 1MiB"},
                          {"1.1G", "not a multiple of 1MiB"}});
}

TEST(Sizes, AreRoundedForPeople) {
  EXPECT_EQ(describe_size(0), "0 B");
  EXPECT_EQ(describe_size(1536), "1.5 KiB");
  EXPECT_EQ(describe_size_of(12'600'000, 256 * kMiB), "12 / 256 MiB");
}

TEST(Rates, OfBytesAreReadAsPeopleTypeThem) {
  expect_table<double>([](std::string_view typed) { return parse_rate(typed, RateOf::kBytes); },
                       {{"0", 0},
                        {"0/min", 0},
                        {"100/s", 100},
                        {"2M", 2 * kMiB},
                        {"2MiB/s", 2 * kMiB},
                        {"2mb/sec", 2 * kMiB},
                        {" 2 MB / Second ", 2 * kMiB},
                        {"60k/min", kKiB},
                        {"1k/min", 18},
                        {"1k/100ms", 10 * kKiB},
                        {"0.5k/s", 512}},
                       {{"", "not a size"},
                        {"/s", "not a size"},
                        {"1M/", "not a duration"},
                        {"1M/s/s", "not a duration"},
                        {"1M/5", "needs a unit"},
                        {"1M/0s", "no time"},
                        {"2Mbps", "bits"},
                        {"2 Mbit/s", "bits"},
                        {"-1/s", "negative"},
                        {"1,5M/s", "ambiguous"},
                        {"1/min", "less than a byte per second"},
                        {"9000T/s", "too large"},
                        {"8000T/ms", "too large"}});
}

TEST(Rates, OfEventsAreReadAsPeopleTypeThem) {
  expect_table<double>([](std::string_view typed) { return parse_rate(typed, RateOf::kEvents); },
                       {{"0", 0},
                        {"50", 50},
                        {"0.1", 0.1},
                        {".5", 0.5},
                        {"1e3", 1000},
                        {"1E-2", 0.01},
                        {"100/s", 100},
                        {"30 / MIN", 0.5},
                        {"36/hour", 0.01},
                        {"1/10s", 0.1}},
                       {{"", "not a number"},
                        {"1k", "not a number"},
                        {"inf", "not a number"},
                        {"nan", "not a number"},
                        {"+-1", "not a number"},
                        {"-1", "negative"},
                        {"1,5", "ambiguous"},
                        {"1e999", "too large"},
                        {"1e300/ns", "too large"},
                        {"1e-999", "too small"}});
}

TEST(Limits, AreRemovedByNoneInAnyCase) {
  for (const char* typed : {"none", "None", " NONE ", "off", "Off"}) EXPECT_TRUE(means_no_limit(typed)) << typed;
  for (const char* typed : {"", "0", "no", "+none", "none/s"}) EXPECT_FALSE(means_no_limit(typed)) << typed;
}

}  // namespace
}  // namespace conclave
