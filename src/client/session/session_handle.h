// SessionHandle is the state behind a public Session object.
#pragma once

#include <memory>

#include "client/session/io.h"
#include "client/session/session_view.h"

namespace conclave::client {

struct SessionHandle {
  const std::shared_ptr<Io> io;
  const int64_t id;  // the local id in SessionManager
  const std::shared_ptr<SessionView> view;
};

// Waits until the session's callbacks have run, because the application may destroy what they use once the session has
// ended. On the client's own threads it returns at once.
void wait_for_callbacks(const SessionHandle& handle);

// Receives the result of an acquire, campaign or join.
using ClaimCallback = std::move_only_function<void(std::expected<std::shared_ptr<HeldState>, Error>)>;

// These are safe to call from any thread. They call `granted` once, on the client's thread.
void acquire(const SessionHandle& handle, std::vector<std::string> names, bool try_once, LockOptions options,
             ClaimCallback granted);
void campaign(const SessionHandle& handle, std::string name, std::string value, CampaignOptions options,
              ClaimCallback granted);
void join(const SessionHandle& handle, std::string group, std::string member, std::string value, JoinOptions options,
          ClaimCallback granted);

}  // namespace conclave::client
