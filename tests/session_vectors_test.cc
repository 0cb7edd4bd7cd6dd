// Runs the conformance vectors (clients/conformance/README.md) on the C++ session core, which is their referee.
#include <filesystem>
#include <fstream>
#include <set>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "sim/vectors/player.h"

namespace conclave::sim {
namespace {

using nlohmann::json;

void check(const json& step, const json& checks) {
  static const std::set<std::string> kInputs = {"at",     "call",    "as",      "of",    "name",
                                                "member", "try",     "wait_ms", "times", "answer",
                                                "error",  "receive", "link",    "item",  "token"};
  json expected = {{"told", json::array()}, {"items", json::array()}};
  expected.update(step);
  for (const auto& [name, value] : expected.items()) {
    if (kInputs.contains(name)) continue;
    EXPECT_EQ(checks.value(name, json("no such check")), value) << name;
  }
}

TEST(SessionVectors, AllPass) {
  size_t vectors = 0;
  for (const auto& file : std::filesystem::directory_iterator("../clients/conformance")) {
    if (file.path().extension() != ".json") continue;
    for (const json& vector : json::parse(std::ifstream(file.path()))) {
      VectorPlayer player(1, std::chrono::milliseconds(vector.at("ttl_ms").get<int64_t>()));
      int number = 0;
      for (const json& step : vector.at("steps")) {
        SCOPED_TRACE(fmt::format("{}, step {}", vector.at("name").get<std::string>(), ++number));
        check(step, player.play(step).checks);
      }
      ++vectors;
    }
  }
  EXPECT_GE(vectors, 30U);
}

}  // namespace
}  // namespace conclave::sim
