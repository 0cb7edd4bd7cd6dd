// The unit in which the recorder hands records to the store.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "timeline/gap.h"

namespace conclave::timeline {

// The records of the entries after `after.index`, up to and including `through.index`.
struct Batch {
  Mark after;    // no entry up to this one was committed after this time
  Mark through;  // likewise
  // The cause of the gap that arises if the store has not reached `after`.
  GapCause cause_of_gap = GapCause::kNotRecorded;
  std::map<StreamId, std::string> brief;   // events, and ended grants that no batch had as open
  std::map<StreamId, std::string> ended;   // the other ended grants
  std::map<StreamId, std::string> opened;  // the grants that began in these entries and still last
  bool lists_all_open = false;             // `opened` also has those that began earlier
  std::vector<Gap> gaps;                   // for the records that were dropped from `brief`
};

}  // namespace conclave::timeline
