// Makes each call of the library once, all at the same time, and prints "CALL<tab>REASON<tab>MESSAGE" for each. The
// reason of a call that succeeds is OK. tests/cli/causes_test.py runs it against clusters in trouble.
//
// client_each_call ENDPOINTS TIMEOUT_MS [USER PASSWORD]
#include <chrono>
#include <functional>
#include <iostream>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "conclave/client.h"

namespace {

using conclave::client::Client;
using conclave::client::Error;
using conclave::client::Session;
using Result = std::expected<void, Error>;
using Calls = std::map<std::string, std::function<Result()>>;

template <class Value>
Result outcome_of(const std::expected<Value, Error>& result) {
  return result ? Result() : std::unexpected(result.error());
}

Calls calls_of(Client& client, std::chrono::milliseconds timeout) {
  const auto in_session = [&client](const std::function<Result(Session&)>& use) {
    return [&client, use] {
      auto session = client.open_session();
      return session ? use(*session) : outcome_of(session);
    };
  };
  return {
      {"try_lock", in_session([](Session& session) { return outcome_of(session.try_lock("cpp/a")); })},
      {"lock", in_session([=](Session& session) { return outcome_of(session.lock("cpp/b", {.timeout = timeout})); })},
      {"campaign",
       in_session([=](Session& session) { return outcome_of(session.campaign("cpp/c", "", {.timeout = timeout})); })},
      {"join", in_session([](Session& session) { return outcome_of(session.join("cpp/d", "m", "")); })},
      {"put", [&] { return outcome_of(client.kv().put("cpp/key", "value")); }},
      {"get", [&] { return outcome_of(client.kv().get("cpp/key")); }},
      {"erase", [&] { return outcome_of(client.kv().erase("cpp/other")); }},
      {"leader", [&] { return outcome_of(client.leader("cpp/c")); }},
      {"view_group", [&] { return outcome_of(client.view_group("cpp/d")); }},
      {"describe_lock", [&] { return outcome_of(client.describe_lock("cpp/a")); }},
      {"create_pool", [&] { return outcome_of(client.create_pool("cpp/pool")); }},
      {"describe_pool", [&] { return outcome_of(client.describe_pool("pool")); }},
      {"serve", [&] { return outcome_of(client.serve("pool", {})); }},
      {"put_task", [&] { return client.put_task("cpp/tasks", "t", "value"); }},
      {"enqueue_if_absent",
       [&] { return outcome_of(client.enqueue("cpp/tasks", {{.name = "u"}}, {.if_absent = true})); }},
      {"consume", [&] { return outcome_of(client.consume({"cpp/idle"})); }},
      {"create_queue", [&] { return outcome_of(client.create_queue("cpp/queue", {.attempts = 3})); }},
      {"describe_queue", [&] { return outcome_of(client.describe_queue("queue")); }},
      {"purge_queue", [&] { return outcome_of(client.purge_queue("paused")); }},
  };
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  if (arguments.size() != 2 && arguments.size() != 4) return 64;
  const std::chrono::milliseconds timeout(std::stoi(arguments[1]));
  auto client = Client::open({.endpoints = arguments[0],
                              .request_timeout = timeout,
                              .user = arguments.size() == 4 ? arguments[2] : "",
                              .password = arguments.size() == 4 ? arguments[3] : ""});
  if (!client) return 64;
  const Calls calls = calls_of(*client, timeout);
  std::mutex printing;
  std::vector<std::jthread> threads;
  threads.reserve(calls.size());
  for (const auto& call : calls) {
    threads.emplace_back([&printing, &call] {
      const Result result = call.second();
      const std::lock_guard lock(printing);
      std::cout << call.first << '\t' << (result ? "OK\t" : result.error().reason + '\t' + result.error().message)
                << '\n'
                << std::flush;
    });
  }
  return 0;
}
