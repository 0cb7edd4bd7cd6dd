// Reads and rewrites the files of scenarios (docs/internals/testing.md). Lines that start with "> " are commands, lines
// that start with "#" are comments, and all other lines are the expected trace.
#pragma once

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <string>
#include <vector>

#include <gtest/gtest.h>

namespace conclave {

inline std::vector<std::string> scenarios_in(const std::filesystem::path& directory) {
  std::vector<std::string> paths;
  for (const auto& entry : std::filesystem::directory_iterator(directory)) {
    if (entry.path().extension() == ".txt") paths.push_back(entry.path().string());
  }
  std::ranges::sort(paths);
  return paths;
}

inline std::string scenario_name(const testing::TestParamInfo<std::string>& scenario) {
  return std::filesystem::path(scenario.param).stem().string();
}

// `run` runs one command and returns its trace. With CONCLAVE_REWRITE set, the traces replace those in the file.
inline void check_scenario(const std::string& path, const std::function<std::string(const std::string&)>& run) {
  std::ifstream in(path);
  ASSERT_TRUE(in) << path;
  std::string actual;
  std::string expected;
  bool says_what = false;
  bool asserts = false;
  for (std::string line; std::getline(in, line);) {
    expected += line + "\n";
    if (line.starts_with("#")) {
      says_what = true;
      actual += line + "\n";
    } else if (line.starts_with("> ")) {
      asserts = asserts || line.starts_with("> assert ");
      actual += line + "\n" + run(line.substr(2));
    } else if (line.empty()) {
      actual += "\n";
    }
  }
  EXPECT_TRUE(says_what) << "a scenario opens with what it shows";
  EXPECT_TRUE(asserts) << "a scenario asserts its point beside the trace";
  if (std::getenv("CONCLAVE_REWRITE") != nullptr) {  // NOLINT(concurrency-mt-unsafe): no test sets a variable
    std::ofstream(path) << actual;
    return;
  }
  EXPECT_EQ(actual, expected);
}

}  // namespace conclave
