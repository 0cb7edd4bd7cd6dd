#include "cli/import/import_comparison.h"

#include <algorithm>
#include <string>
#include <tuple>
#include <vector>

#include <fmt/format.h>

#include "cli/import/import_writer.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

constexpr size_t kShownDifferencesMax = 10;

// The create revisions of one key.
struct CreateRevisions {
  int64_t at_source;
  int64_t at_destination;
  std::string key;
};

class Differences {
 public:
  void add(const std::string& key, std::string_view what) {
    if (++count_ <= kShownDifferencesMax) print_progress(fmt::format("the key '{}' {}", key, what));
  }
  [[nodiscard]] size_t count() const { return count_; }

 private:
  size_t count_ = 0;
};

void check_creation_order(std::vector<CreateRevisions> creations, Differences& differences) {
  std::ranges::sort(creations, {},
                    [](const CreateRevisions& each) { return std::tie(each.at_source, each.at_destination); });
  for (size_t i = 1; i < creations.size(); ++i) {
    const CreateRevisions& earlier = creations[i - 1];
    if (earlier.at_source < creations[i].at_source && earlier.at_destination >= creations[i].at_destination) {
      differences.add(creations[i].key, fmt::format("should have been created after '{}'", earlier.key));
    }
  }
}

}  // namespace

Outcome<size_t> compare_clusters(ImportConnection& source, int64_t source_revision, ImportConnection& destination) {
  ASSIGN_OR_RETURN(const int64_t destination_revision, destination.revision());
  RevisionReader originals(source, source_revision);
  RevisionReader copies(destination, destination_revision);
  ASSIGN_OR_RETURN(auto original, originals.next());
  ASSIGN_OR_RETURN(auto copy, copies.next());
  Differences differences;
  std::vector<CreateRevisions> creations;
  while (original || copy) {
    const bool takes_original = original && (!copy || original->key() <= copy->key());
    const bool takes_copy = copy && (!original || copy->key() <= original->key());
    if (!takes_copy) {
      differences.add(original->key(), "is missing at the destination");
    } else if (!takes_original) {
      if (copy->key() != server::kImportMarkerKey) differences.add(copy->key(), "exists only at the destination");
    } else {
      if (copy->value() != original->value()) differences.add(copy->key(), "has a different value");
      if (copy->lease() != original->lease()) differences.add(copy->key(), "has a different lease");
      if (copy->create_revision() <= source_revision) differences.add(copy->key(), "has a revision that is too low");
      creations.push_back({original->create_revision(), copy->create_revision(), copy->key()});
      if (creations.size() % 1000 == 0) {
        source.show_progress(fmt::format("compared {} of {} keys", creations.size(), originals.total()));
      }
    }
    if (takes_original) {
      ASSIGN_OR_RETURN(original, originals.next());
    }
    if (takes_copy) {
      ASSIGN_OR_RETURN(copy, copies.next());
    }
  }
  const size_t keys = creations.size();
  check_creation_order(std::move(creations), differences);
  if (differences.count() == 0) return keys;
  return failed(kNegativeResult,
                fmt::format("NOT EQUAL: {}; do not move any client", format_count(differences.count(), "difference")),
                "Is a client already writing to the destination?");
}

}  // namespace conclave::cli
