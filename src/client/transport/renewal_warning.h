// RenewalWarning tells on the standard error when the client's certificate is about to expire and its file has not been
// renewed, and again when it has expired. The servers end a connection with its certificate, so even an idle client
// needs the warning beforehand.
#pragma once

#include <memory>

#include "client/transport/password_file.h"
#include "net/loop/loop.h"
#include "net/tls/renewable_tls.h"

namespace conclave::client {

class RenewalWarning {
 public:
  // May be called on any thread. The object must be destroyed on the loop's thread, or after the loop has stopped.
  RenewalWarning(net::Loop& loop, std::shared_ptr<net::RenewableTls> tls);
  RenewalWarning(const RenewalWarning&) = delete;
  RenewalWarning& operator=(const RenewalWarning&) = delete;
  ~RenewalWarning() { loop_.cancel(timer_); }

 private:
  void check();

  net::Loop& loop_;
  const std::shared_ptr<net::RenewableTls> tls_;
  net::TimerId timer_ = 0;
  RefusalWarning warning_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace conclave::client
