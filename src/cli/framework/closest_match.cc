#include "cli/framework/closest_match.h"

#include <algorithm>
#include <cstdint>
#include <numeric>

namespace conclave::cli {
namespace {

// Returns the edit distance. Swapping two adjacent letters counts as one edit.
size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<std::vector<size_t>> rows(a.size() + 1, std::vector<size_t>(b.size() + 1));
  std::iota(rows[0].begin(), rows[0].end(), size_t{0});
  for (size_t i = 1; i <= a.size(); ++i) {
    rows[i][0] = i;
    for (size_t j = 1; j <= b.size(); ++j) {
      const size_t exchanged = rows[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1);
      rows[i][j] = std::min({rows[i - 1][j] + 1, rows[i][j - 1] + 1, exchanged});
      const bool is_swapped = i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1];
      if (is_swapped) rows[i][j] = std::min(rows[i][j], rows[i - 2][j - 2] + 1);
    }
  }
  return rows.back().back();
}

}  // namespace

std::string closest_match(std::string_view written, const std::vector<std::string>& known) {
  size_t least = SIZE_MAX;
  std::string found;
  for (const std::string& word : known) {
    if (const size_t away = edit_distance(written, word); away < least) {
      least = away;
      found = word;
    }
  }
  // Short words allow only one edit, or unrelated words would match.
  const size_t most = written.size() < 4 ? 1 : std::max<size_t>(2, written.size() / 3);
  return least <= most ? found : "";
}

}  // namespace conclave::cli
