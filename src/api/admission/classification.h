// What the guards of the quota, of memory and of namespaces know about a command: whether it gives something back or
// finishes work, how much it grows, and whose it is. They read nothing else of it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "api/admission/completions_in_flight.h"
#include "api/admission/growth.h"
#include "api/common/methods.h"
#include "base/bytes.h"
#include "keyspace/commands/purpose.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

// One object serves for one command after another, so that it allocates nothing for a put. It is valid until the state
// changes, and while the command's bytes exist.
class Classification {
 public:
  explicit Classification(const CreditsInFlight& credits_in_flight) : credits_in_flight_(credits_in_flight) {}

  void classify(const keyspace::Keyspace& keyspace, keyspace::CommandKind kind, ByteView canonical,
                QuotaClass quota_class, const CompletionsInFlight& in_flight);

  [[nodiscard]] keyspace::CommandKind kind() const { return kind_; }
  [[nodiscard]] ByteView canonical() const { return canonical_; }
  [[nodiscard]] QuotaClass quota_class() const { return quota_class_; }

  // ---- What it gives back ----
  [[nodiscard]] bool is_release() const { return purpose_ == keyspace::Purpose::kRelease; }
  // It is a release, but its client has sent more than one needs. Our own commands may have to carry a task's value.
  [[nodiscard]] bool is_padded_release() const {
    return is_release() && kind_ != keyspace::CommandKind::kInternal &&
           canonical_.size() > keyspace::kCompletionRequestBytesMax;
  }
  // It has the form of a completion, its claim is live, and nothing else has completed or is completing that claim.
  [[nodiscard]] bool is_completion() const { return purpose_ == keyspace::Purpose::kCompletion; }
  // Zero unless it is a completion.
  [[nodiscard]] CompletionsInFlight::ClaimId completed_claim() const { return completed_claim_; }
  // It would be a completion, but an earlier copy is in flight. That may still succeed, or fail and leave the reserve
  // to a retry, so a full quota means only "try again".
  [[nodiscard]] bool repeats_completion() const { return repeats_completion_; }

  // ---- How much it grows ----
  // It puts or grants something, whether or not it frees more, and it is not a release.
  [[nodiscard]] bool adds() const { return adds_; }
  // With `only`, just in that namespace. It is zero unless adds().
  [[nodiscard]] Growth growth(const keyspace::Namespace* only = nullptr) const;
  // Returns the keys that it puts without sending their values.
  [[nodiscard]] std::vector<std::string> kept_keys() const;
  // Returns the existing keys on which the results of growth() have counted.
  [[nodiscard]] Credits take_credits() { return std::move(credits_); }
  [[nodiscard]] const CreditsInFlight& credits_in_flight() const { return credits_in_flight_; }

  // ---- Whose it is, in both branches of a transaction. Null stands for "default". ----
  [[nodiscard]] const keyspace::Namespace* first_namespace() const { return first_; }
  [[nodiscard]] const std::vector<const keyspace::Namespace*>& grown_namespaces() const { return grown_; }
  // Returns a closed namespace that it changes, other than by giving up a claim.
  [[nodiscard]] const keyspace::Namespace* closed_namespace() const { return closed_; }
  // Returns a namespace whose move it would contradict (move_guard.h).
  [[nodiscard]] const keyspace::Namespace* moving_namespace() const;

 private:
  void note_transaction();
  void note_internal_command();
  void note_growth(const keyspace::Namespace* space);
  void note_delete(const keyspace::KeyRange& range);
  void note_first(const keyspace::Namespace* space);
  void confirm_completion(const CompletionsInFlight& in_flight);

  const CreditsInFlight& credits_in_flight_;
  mutable Credits credits_;
  const keyspace::Keyspace* keyspace_ = nullptr;
  keyspace::CommandKind kind_ = keyspace::CommandKind::kInternal;
  ByteView canonical_;
  QuotaClass quota_class_ = QuotaClass::kData;
  keyspace::PurposeReader reader_;
  keyspace::PutRequest put_;
  keyspace::DeleteRangeRequest delete_;
  keyspace::InternalCommand internal_;

  keyspace::Purpose purpose_ = keyspace::Purpose::kOther;
  CompletionsInFlight::ClaimId completed_claim_ = 0;
  bool repeats_completion_ = false;
  bool adds_ = false;
  const keyspace::Namespace* first_ = nullptr;
  std::vector<const keyspace::Namespace*> grown_;
  const keyspace::Namespace* closed_ = nullptr;
};

// Completions may use half of the reserve that sessions and locks have beyond a quota. Results then cannot use up what
// workers need to take and end tasks.
[[nodiscard]] constexpr uint64_t completion_share_of(uint64_t reserve_bytes) {
  return reserve_bytes / 2;
}

}  // namespace conclave::api
