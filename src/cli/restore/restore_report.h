// Shows what `conclave kv restore` would do, and what it has done.
#pragma once

#include <string>

#include "base/json.h"
#include "cli/restore/restore_plan.h"

namespace conclave::cli {

[[nodiscard]] std::string restore_preview(const server::SavedKeys& saved, const RestorePlan& plan);
[[nodiscard]] std::string restore_question(const RestorePlan& plan);
[[nodiscard]] std::string restore_result(const RestorePlan& plan);
// Unlike the preview, it lists every key that is not the same.
[[nodiscard]] Json restore_json(const server::SavedKeys& saved, const RestorePlan& plan, bool is_applied);

// Returns an empty string if the backup has no schedule with the prefix.
[[nodiscard]] std::string note_on_schedules(const server::SavedKeys& saved);

}  // namespace conclave::cli
