#include "api/token_keys.h"

#include <utility>

#include "access/tokens.h"
#include "layers/command_builder.h"

namespace conclave::api {
namespace {

constexpr Duration kSigningTime = std::chrono::hours(24);
constexpr Duration kKeyTtl = std::chrono::hours(48);
constexpr Duration kRenewalInterval = std::chrono::hours(1);

}  // namespace

std::optional<std::string> TokenKeys::sign(const access::User& user) {
  const bool is_published = context_.keyspace().record(access::token_key_record(key_)) != nullptr;
  if (!is_published || context_.now() >= signs_until_) return std::nullopt;
  return access::sign_token({.key = key_, .user = user.id, .since = user.since}, private_key_);
}

TokenKeys::WaitId TokenKeys::await_key(std::function<void(keyspace::ErrorId)> done) {
  waiting_.emplace(++last_wait_id_, std::move(done));
  context_.request_turn();
  return last_wait_id_;
}

void TokenKeys::turn_end(Instant now) {
  if (!waiting_.empty() && publish_request_id_ == 0) publish(now);
  VerifiedTokens& tokens = context_.gate().tokens();
  if (std::vector<LeaseId> used = tokens.take_used_keys(); !used.empty()) {
    context_.requests().keep_alive(context_.requests().register_waiter(*this), std::move(used));
  }
  // The tokens that are still in use are verified again, and that renews their keys.
  if (now >= next_renewals_) {
    tokens.clear();
    next_renewals_ = now + kRenewalInterval;
  }
}

void TokenKeys::publish(Instant now) {
  key_ = context_.choose_lease();
  private_key_ = context_.secret_bytes(access::kPrivateKeyBytes);
  signs_until_ = now + kSigningTime;
  layers::CommandBuilder command;
  command.grant(key_, to_milliseconds(kKeyTtl))
      .put_record(access::token_key_record(key_), access::public_key_of(private_key_), key_);
  publish_request_id_ = context_.requests().register_waiter(*this);
  context_.requests().write(publish_request_id_, Permit::of_cluster(), {.kind = keyspace::CommandKind::kInternal},
                            command.build());
}

void TokenKeys::on_applied(node::RequestId, const keyspace::Reply& reply) {
  on_published(reply.error);
}

// A renewal that failed is tried again in an hour, long before the key expires.
void TokenKeys::on_refused(node::RequestId request_id, keyspace::ErrorId error) {
  if (request_id == publish_request_id_) on_published(error);
}

void TokenKeys::on_published(keyspace::ErrorId error) {
  publish_request_id_ = 0;
  for (const WaitId last = last_wait_id_; !waiting_.empty() && waiting_.begin()->first <= last;) {
    waiting_.extract(waiting_.begin()).mapped()(error);
  }
}

}  // namespace conclave::api
