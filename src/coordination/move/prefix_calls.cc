// Moves.Holders, Export and Import, which need no move in progress.
#include <optional>
#include <string>
#include <string_view>

#include "conclave/v1/move.pb.h"
#include "coordination/move/drain.h"
#include "coordination/move/facts.h"
#include "coordination/move/move_calls.h"

namespace conclave::coordination {
namespace {

constexpr Refusal kFenceFailed{keyspace::GrpcCode::kFailedPrecondition, reason::kGuardFailed,
                               "the fence does not hold, because another move has taken over"};

// Returns what is wrong with the prefix, or an empty string.
std::string_view fault_of_prefix(ByteView prefix) {
  if (prefix.empty()) return "the prefix is empty";
  return prefix.ends_with('\xff') ? "a prefix does not end with 0xff" : "";
}

class ListHoldersCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_)) read();
  }
  bool run_step(uint32_t& units) override {
    if (!scan_ && !begin_scan()) return true;
    if (!scan_->run(view(), units)) return false;
    answer(scan_->list().SerializeAsString());
    return true;
  }

 private:
  // If it returns false, it has ended the call.
  [[nodiscard]] bool begin_scan() {
    const keyspace::Namespace* const space = host().keyspace().namespaces().named(request_.name());
    space == nullptr ? fail(native_error(kNoSuchNamespace)) : (void)scan_.emplace(*space);
    return scan_.has_value();
  }

  v1::ListHolders request_;
  std::optional<HolderScan> scan_;
};

class ExportFactsCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse_request(message, request_)) return;
    if (const std::string_view fault = fault_of_prefix(request_.prefix()); check(fault.empty(), fault)) read();
  }
  bool run_step(uint32_t& units) override {
    spend_budget(units, units);
    OwnedScan scan(fact_ranges_of(owner_of_prefix(request_.prefix())), request_.cursor());
    v1::FactPage page;
    if (!read_facts(host(), scan, *page.mutable_facts())) return false;
    page.set_cursor(scan.cursor());
    answer(page.SerializeAsString());
    return true;
  }

 private:
  v1::ExportFacts request_;
};

class ImportFactsCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_) && check(!request_.fence().key().empty(), "the fence has no key") &&
        check(static_cast<size_t>(request_.facts_size()) <= kFactsPerPageMax, "at most 128 facts fit into one call"))
      read();
  }
  bool run_step(uint32_t& /*units*/) override {
    CommandBuilder command;
    command.if_mod_revision(request_.fence().key(), Revision(request_.fence().mod_revision()));
    for (const v1::Fact& fact : request_.facts()) {
      const std::string_view fault = add_fact(host(), fact, command);
      if (!check(fault.empty(), fault)) return true;
    }
    write_command(command.build());
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == keyspace::ErrorId::kNone) return answer({});
    fail(reply.error == keyspace::ErrorId::kGuardFailed ? native_error(kFenceFailed) : native_error(reply.error));
  }

 private:
  v1::ImportFacts request_;
};

}  // namespace

constinit const InspectionFactory kListHolders = make_inspection<ListHoldersCall>;
constinit const InspectionFactory kExportFacts = make_inspection<ExportFactsCall>;
constinit const InspectionFactory kImportFacts = make_inspection<ImportFactsCall>;

}  // namespace conclave::coordination
