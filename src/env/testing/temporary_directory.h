// A directory of a test's own, below TMPDIR. The destructor removes it with its contents, so declare it before whatever
// uses it.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

#include "base/assert.h"

namespace conclave::env {

class TemporaryDirectory {
 public:
  TemporaryDirectory() { ASSERT(::mkdtemp(path_.data()) != nullptr); }
  TemporaryDirectory(const TemporaryDirectory&) = delete;
  TemporaryDirectory& operator=(const TemporaryDirectory&) = delete;
  ~TemporaryDirectory() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }

  [[nodiscard]] const std::string& path() const { return path_; }
  // Writes a file with mode 0600, as key files require, and returns its path.
  std::string write(const std::string& name, const std::string& text) {
    std::string file = path_ + "/" + name;
    std::ofstream(file) << text;
    std::filesystem::permissions(file, std::filesystem::perms::owner_read | std::filesystem::perms::owner_write);
    return file;
  }

 private:
  std::string path_ = (std::filesystem::temp_directory_path() / "conclave-test-XXXXXX").string();
};

}  // namespace conclave::env
