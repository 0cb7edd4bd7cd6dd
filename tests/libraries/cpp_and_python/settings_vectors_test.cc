// Plays clients/conformance/settings for the command line and for the library.
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>

#include <nlohmann/json.hpp>

#include "cli/framework/common.h"
#include "conclave/client.h"
#include "env/testing/temporary_directory.h"

namespace conclave::cli {
namespace {

using Variables = std::map<std::string, std::string>;
using Texts = std::vector<std::string>;

// Sets exactly these of a client's variables. No client's thread is running.
void set_client_variables(const Variables& variables) {
  for (const char* name : {"CONCLAVE_ENDPOINTS", "CONCLAVE_CACERT", "CONCLAVE_CERT", "CONCLAVE_KEY", "CONCLAVE_USER",
                           "CONCLAVE_PASSWORD", "CONCLAVE_CLUSTER_ID", "CONCLAVE_LEARN_ADDRESSES"}) {
    ::unsetenv(name);  // NOLINT(concurrency-mt-unsafe): see above
  }
  for (const auto& [name, value] : variables) {
    ::setenv(name.c_str(), value.c_str(), 1);  // NOLINT(concurrency-mt-unsafe): see above
  }
}

Variables variables_of_case(const nlohmann::json& vector, const nlohmann::json& file,
                            env::TemporaryDirectory& directory) {
  const Variables file_names = {
      {"CONCLAVE_CACERT", "cacert.pem"}, {"CONCLAVE_CERT", "cert.pem"}, {"CONCLAVE_KEY", "key.pem"}};
  auto variables = vector.at("environment").get<Variables>();
  for (const auto& [name, parts] : vector.value("files", std::map<std::string, Texts>())) {
    std::string text;
    for (const std::string& part : parts) {
      for (const char c : file.at("parts").at(part).get<std::string>()) {
        if (c == '\n' && vector.value("crlf", false)) text += '\r';
        text += c;
      }
    }
    variables[name] = directory.write(file_names.at(name), text);
  }
  return variables;
}

// `message` is empty if the settings were accepted.
void check_refusal(const nlohmann::json& vector, const std::string& message) {
  const std::string error = vector.value("error", "");
  EXPECT_EQ(message.empty(), error.empty()) << message;
  EXPECT_TRUE(message.contains(error)) << message;
  EXPECT_FALSE(vector.contains("hides") && message.contains(vector.value("hides", ""))) << message;
}

void play_for_library(const nlohmann::json& vector) {
  const client::ClientOptions options = client::ClientOptions::from_environment();
  const auto opened = client::Client::open(options);
  check_refusal(vector, opened ? "" : opened.error().message);
  if (vector.contains("learn_addresses")) {
    EXPECT_EQ(net::default_learn_addresses().value(), vector.at("learn_addresses").get<bool>());
  }
  if (!vector.contains("passwords")) return;
  EXPECT_TRUE(options.trim_password);
  const net::Credentials login = net::trim_password({options.user, options.password});
  Texts tried = {login.password, login.untrimmed_password};
  std::erase(tried, "");
  EXPECT_EQ(tried, vector.at("passwords").get<Texts>());
}

void play_for_commands(const nlohmann::json& vector) {
  const auto endpoints = load_endpoints(ConnectionFlags());
  check_refusal(vector, endpoints ? "" : endpoints.error().message);
  if (!endpoints) return;
  Texts texts;
  std::vector<bool> tls;
  for (const Endpoint& endpoint : *endpoints) {
    texts.push_back(endpoint.text());
    tls.push_back(endpoint.tls != nullptr);
  }
  EXPECT_EQ(tls, std::vector<bool>(tls.size(), vector.value("tls", false)));
  EXPECT_EQ(texts, vector.value("endpoints", texts));
}

TEST(SettingsVectors, AllPass) {
  size_t played = 0;
  for (const auto& entry : std::filesystem::directory_iterator("../../../clients/conformance/settings")) {
    if (entry.path().extension() != ".json") continue;
    const auto file = nlohmann::json::parse(std::ifstream(entry.path()));
    for (const nlohmann::json& vector : file.at("cases")) {
      SCOPED_TRACE(entry.path().filename().string() + ": " + vector.at("name").get<std::string>());
      env::TemporaryDirectory directory;
      const Variables variables = variables_of_case(vector, file, directory);
      set_client_variables(variables);
      play_for_library(vector);
      // A command reads its password once for the process, so tests/cli/connections_test.py checks that.
      if (!variables.contains("CONCLAVE_USER")) play_for_commands(vector);
      ++played;
    }
  }
  set_client_variables({});
  EXPECT_GT(played, 50U);
}

}  // namespace
}  // namespace conclave::cli
