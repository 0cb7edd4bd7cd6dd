// Table formats rows in aligned columns.
#pragma once

#include <string>
#include <vector>

namespace conclave::cli {

class Table {
 public:
  // A column whose name starts with '>' is right-aligned.
  explicit Table(std::vector<std::string> columns);
  // Adds a row. Control characters are escaped.
  void add(std::vector<std::string> cells);
  [[nodiscard]] std::string text() const;

 private:
  std::vector<bool> right_aligned_;
  std::vector<std::vector<std::string>> rows_;  // the first row is the header
};

}  // namespace conclave::cli
