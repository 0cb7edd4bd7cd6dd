#include "api/sessions_host.h"

#include <openssl/evp.h>

#include "api/limits.h"
#include "api/needs.h"
#include "api/status.h"
#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/clearance.h"
#include "keyspace/limits.h"

namespace conclave::api {

using keyspace::ErrorId;

SessionsHost::SessionsHost(Context& context, const layers::SessionsOptions& options)
    : context_(context), sessions_(options, *this) {
  context_.role().listeners().add(*this);
}

SessionsHost::~SessionsHost() {
  for (const auto& [ticket, asked] : asked_) context_.requests().forget(ticket);
  context_.role().listeners().remove(*this);
}

// ---- Streams ----

template <class Step>
void SessionsHost::enter(Step step) {
  ++depth_;
  if (std::exchange(replaced_, false)) {
    REACHED(sessions_state_replaced);
    sessions_.on_state_replaced(context_.now());
  }
  step(context_.now());
  --depth_;
  if (depth_ == 0) streams_.deliver();
}

std::optional<SessionsHost::StreamId> SessionsHost::open(Listener& listener, Call* call) {
  if (streams_.size() >= kSessionStreamsMax) {
    REACHED(session_streams_refused);
    return std::nullopt;
  }
  const StreamId stream = sessions_.open_stream();
  streams_.add(stream, listener, call);
  return stream;
}

void SessionsHost::close(StreamId stream) {
  streams_.remove(stream);
  enter([this, stream](Instant) { sessions_.close_stream(stream); });
}

void SessionsHost::request(StreamId stream, const v1::SessionRequest& request) {
  const bool noted = streams_.note_request(stream, request);
  enter([this, stream, &request, noted](Instant now) {
    if (noted) {
      sessions_.request(now, stream, request);
      return;
    }
    v1::SessionResponse response;
    response.set_session(request.session());
    response.set_sequence(request.sequence());
    response.mutable_place()->set_index(view().index().value());
    response.mutable_place()->set_revision(view().revision().value());
    *response.mutable_error() = session_error(ErrorId::kTooManyRequests);
    send(stream, std::move(response));
  });
}

void SessionsHost::introduce(StreamId stream, const v1::SessionIdentity& identity) {
  enter([this, stream, &identity](Instant now) { sessions_.introduce(now, stream, identity); });
}

void SessionsHost::withdraw(StreamId stream, SessionId session, uint64_t sequence) {
  enter([this, stream, session, sequence](Instant now) { sessions_.withdraw(now, stream, session, sequence); });
}

// ---- State changes and timers ----

void SessionsHost::on_entry() {
  follow_role();
  enter([this](Instant now) { sessions_.on_applied(now, keyspace::applied_of(context_.keyspace())); });
}

// The server acts as the leader only after applying its term's first entry, when it has seen all earlier decisions.
void SessionsHost::follow_role() {
  const Term term = context_.role().status().term;
  const bool leads = context_.role().is_leader() && context_.replica().applied_term() == term;
  const Term leading = leads ? term : Term();
  if (leading == leading_) return;
  leading_ = leading;
  enter([this](Instant) { sessions_.set_leading(leading_); });
}

void SessionsHost::turn_end(Instant now) {
  follow_role();
  if (replaced_) enter([](Instant) {});
  const node::Replica& replica = context_.replica();
  sessions_.set_lagging(now, replica.is_lagging(now) || replica.is_removed());
  if (sessions_.next_deadline() <= now) {
    enter([this](Instant at) { sessions_.tick(at); });
  }
  if (sessions_.has_work()) {
    enter([this](Instant at) { sessions_.work(at); });
  }
}

// ---- Requests to the replica and their results ----

node::Ticket SessionsHost::issue(layers::Ticket ticket, Asked::What what) {
  const node::Ticket issued = context_.requests().issue(*this);
  asked_.emplace(issued, Asked{.ticket = ticket, .what = what});
  return issued;
}

layers::Ticket SessionsHost::redeem(node::Ticket ticket) {
  const auto found = asked_.find(ticket);
  ASSERT(found != asked_.end());
  const layers::Ticket asked = found->second.ticket;
  asked_.erase(found);
  return asked;
}

void SessionsHost::write(layers::Ticket ticket, const keyspace::CommandHeader& header, ByteView body) {
  // The leader's own commands have no caller, and only act on requests that were admitted earlier.
  const bool is_decision = header.term.value() != 0;
  // Everything else that comes this way closes a session or withdraws a claim.
  Gate& gate = context_.gate();
  propose(ticket,
          is_decision ? gate.admit_decision()
                      : gate.admit_unchecked(context_.keyspace(), {.kind = header.kind, .canonical = body}),
          header, body);
}

void SessionsHost::write_checked(StreamId stream, layers::Ticket ticket, const keyspace::CommandHeader& header,
                                 ByteView body) {
  access::Check check = check_caller(stream);
  propose(ticket, context_.gate().admit(context_.keyspace(), check, {.kind = header.kind, .canonical = body}), header,
          body);
}

void SessionsHost::propose(layers::Ticket ticket, const Gate::Admission& admission,
                           const keyspace::CommandHeader& header, ByteView body) {
  if (!admission) {
    const keyspace::ErrorId why = admission.error();
    enter([this, ticket, why](Instant now) { sessions_.on_write_refused(now, ticket, why); });
    return;
  }
  context_.requests().write(issue(ticket, Asked::What::kWrite), *admission, header, body);
}

void SessionsHost::read(layers::Ticket ticket) {
  context_.requests().read(issue(ticket, Asked::What::kRead));
}

void SessionsHost::keep_alive(layers::Ticket ticket, std::vector<LeaseId> leases) {
  context_.requests().keep_alive(issue(ticket, Asked::What::kKeepAlive), std::move(leases));
}

void SessionsHost::on_applied(node::Ticket ticket, const keyspace::Reply& reply) {
  const layers::Ticket asked = redeem(ticket);
  enter([this, asked, &reply](Instant now) { sessions_.on_written(now, asked, reply); });
}

void SessionsHost::on_ready(node::Ticket ticket) {
  const layers::Ticket asked = redeem(ticket);
  enter([this, asked](Instant now) { sessions_.on_read(now, asked); });
}

void SessionsHost::on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms) {
  const layers::Ticket asked = redeem(ticket);
  enter([this, asked, ttl_ms](Instant) { sessions_.on_kept_alive(asked, ttl_ms); });
}

void SessionsHost::on_refused(node::Ticket ticket, ErrorId error) {
  const Asked::What what = asked_.at(ticket).what;
  const layers::Ticket asked = redeem(ticket);
  enter([this, what, asked, error](Instant now) {
    if (what == Asked::What::kRead) {
      sessions_.on_read_refused(now, asked, error);
    } else if (what == Asked::What::kKeepAlive) {
      sessions_.on_keep_alive_refused(asked);
    } else if (error == ErrorId::kTimeout) {
      sessions_.on_write_unknown(now, asked);
    } else {
      sessions_.on_write_refused(now, asked, error);
    }
  });
}

// ---- Access control ----

access::Check SessionsHost::check_caller(StreamId stream) {
  if (!context_.gate().rules().enabled()) return {};
  if (Call* const call = streams_.call_of(stream)) return call->check_caller();
  Caller nobody;
  return context_.gate().check(context_.keyspace(), nobody);
}

std::optional<layers::Refusal> SessionsHost::check_access(StreamId stream, const v1::SessionRequest& request,
                                                          bool is_proven) {
  access::Check check = check_caller(stream);
  add_needs(check, request);
  if (!check.allows()) {
    if (Call* const call = streams_.call_of(stream); call != nullptr && is_proven) call->record_denial(check);
    return layers::refusal_of(check.error());
  }
  // A request that names a session comes here only after its secret was shown.
  if (check.rights() != nullptr && request.session() != 0) {
    adoptions_.offer(SessionId(static_cast<uint64_t>(request.session())), check.rights()->user);
  }
  return std::nullopt;
}

bool SessionsHost::may_renew(StreamId stream, SessionId session) {
  const access::Rules& rules = context_.gate().rules();
  if (!rules.enabled()) return true;
  const access::UserId owner = keyspace::user_of_session(context_.keyspace().tables(), session);
  if (owner != 0) return rules.rights(owner) != nullptr;
  if (const access::Rights* const rights = check_caller(stream).rights()) adoptions_.offer(session, rights->user);
  return true;
}

bool SessionsHost::may_work(SessionId session, ByteView name) {
  const access::Rules& rules = context_.gate().rules();
  if (!rules.enabled()) return true;
  const keyspace::Tables& tables = context_.keyspace().tables();
  access::Check check(tables, rules.rights(keyspace::user_of_session(tables, session)));
  return check.need_read_name(name).need_write_name(name).allows();
}

// ---- The remaining functions of SessionsBackend ----

const keyspace::View& SessionsHost::view() const {
  return view_.emplace(context_.keyspace());
}

std::string SessionsHost::hash_of(ByteView secret) const {
  std::array<unsigned char, keyspace::kSecretHashBytes> hash{};
  unsigned size = 0;
  ASSERT(EVP_Digest(secret.data(), secret.size(), hash.data(), &size, EVP_sha256(), nullptr) == 1);
  ASSERT_CMP(size, ==, hash.size());
  return {reinterpret_cast<const char*>(hash.data()), hash.size()};
}

void SessionsHost::send(StreamId stream, v1::SessionResponse&& response) {
  // A worker that lost its right still learns which items it has to give back, but not their values.
  if (response.has_items() && !check_caller(stream).need_read_name(response.items().pool()).allows()) {
    for (v1::OwnedItem& item : *response.mutable_items()->mutable_yours()) {
      item.clear_value();
      item.set_large(true);
    }
  }
  streams_.queue_response(stream, std::move(response));
}

}  // namespace conclave::api
