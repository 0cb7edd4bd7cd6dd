#include "cli/framework/config.h"

#include <filesystem>
#include <fstream>

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace conclave::cli {
namespace {

class ConfigTest : public ::testing::Test {
 protected:
  ConfigTest() : path_(::testing::TempDir() + "/conclave-config-" + std::to_string(getpid()) + ".toml") {
    verb_.add_string("--client-listen", "TEXT", listen_, "");
    verb_.show_default("--client-listen", listen_);
    verb_.add_bounded("--snapshot-log-mib", mib_, {1, 1000}, "");
    verb_.show_default("--snapshot-log-mib", std::to_string(mib_));
    verb_.add_switch("--insecure-plaintext", plain_, "");
    add_config_flag(verb_);
    verb_.on_run([this] {
      settings_ = resolve_settings(verb_, [this](const std::string& name) -> std::optional<std::string> {
        const auto found = environment_.find(name);
        return found == environment_.end() ? std::nullopt : std::optional(found->second);
      });
      return Outcome<>();
    });
  }
  ~ConfigTest() override { std::filesystem::remove(path_); }
  // Returns the parse error, or an empty string.
  std::string parse(const std::string& file, std::vector<const char*> words = {}) {
    std::ofstream(path_, std::ios::trunc) << file;
    words.insert(words.begin(), "conclave");
    words.insert(words.end(), {"--config", path_.c_str()});
    try {
      (void)command_line_.run(words);
    } catch (const UsageError& error) {
      return error.what();
    }
    return {};
  }
  [[nodiscard]] std::string source_of(const std::string& name) const {
    for (const Setting& setting : settings_) {
      if (setting.name == name) return setting.value + " from " + setting.where;
    }
    return "not there";
  }

  const std::string path_;
  CommandLine command_line_{"conclave", ""};
  const Command verb_ = command_line_.top();
  std::string listen_ = "127.0.0.1:2379";
  uint64_t mib_ = 64;
  bool plain_ = false;
  std::map<std::string, std::string> environment_;
  std::vector<Setting> settings_;
};

TEST_F(ConfigTest, FlagsWinOverTheEnvironmentThatOverTheFileThatOverTheDefault) {
  environment_["CONCLAVE_CLIENT_LISTEN"] = "e:1";
  EXPECT_EQ(parse("client_listen = 'f:1'\nsnapshot_log_mib = 7\n"), "");
  EXPECT_EQ(listen_, "e:1");
  EXPECT_EQ(mib_, 7U);
  EXPECT_EQ(source_of("client_listen"), "e:1 from CONCLAVE_CLIENT_LISTEN");
  EXPECT_EQ(source_of("snapshot_log_mib"), "7 from " + path_ + ":2");
  EXPECT_EQ(source_of("insecure_plaintext"), "false from default");
  EXPECT_EQ(parse("client_listen = 'f:1'\ninsecure_plaintext = true\n",
                  {"--client-listen", "c:1", "--snapshot-log-mib", "9"}),
            "");
  EXPECT_EQ(listen_, "c:1");
  EXPECT_EQ(mib_, 9U);
  EXPECT_TRUE(plain_);
  EXPECT_EQ(source_of("client_listen"), "c:1 from --client-listen");
  EXPECT_EQ(source_of("insecure_plaintext"), "true from " + path_ + ":2");
}

TEST_F(ConfigTest, AFlagMayBeSwitchedOffInTheEnvironment) {
  environment_["CONCLAVE_INSECURE_PLAINTEXT"] = "false";
  EXPECT_EQ(parse("insecure_plaintext = true"), "");
  EXPECT_FALSE(plain_);
  EXPECT_EQ(source_of("snapshot_log_mib"), "64 from default");
}

TEST(ConfigFile, AListIsTakenOnlyWhereTheFlagTakesOne) {
  EXPECT_EQ(parse_config("join = [\n  'n1=a:1',\n  'n2=b:1',\n]")->at("join").text, "n1=a:1,n2=b:1");
  EXPECT_EQ(parse_config("allowed_hosts = []")->at("allowed_hosts").text, "");
  EXPECT_EQ(parse_config("join = ['n1=a:1', 2]").error().message, "line 1: the items of 'join' must be strings");
  EXPECT_EQ(parse_config("data = ['a', 'b']").error().message,
            "line 1: 'data' must be a string, an integer or a boolean");
}

TEST_F(ConfigTest, ErrorsNameTheirLine) {
  EXPECT_EQ(parse("\nclient_lisen = 'a:1'"),
            path_ + ":2: unknown setting 'client_lisen'; did you mean 'client_listen'?");
  EXPECT_EQ(parse("something_else = 1"), path_ + ":1: unknown setting 'something_else'");
  EXPECT_NE(parse("snapshot_log_mib = 5000").find(path_ + ":1: "), std::string::npos);
  EXPECT_EQ(mib_, 64U);
  EXPECT_NE(parse("snapshot_log_mib = ").find("line 1: "), std::string::npos);
  EXPECT_EQ(parse("[client]\nlisten = 1"), path_ + ": line 1: 'client' must be a string, an integer or a boolean");
  environment_["CONCLAVE_CONFIG"] = "/nowhere/to/be/found";
  try {
    (void)command_line_.run(std::vector{"conclave"});
    ADD_FAILURE() << "it was read";
  } catch (const UsageError& error) {
    EXPECT_STREQ(error.what(), "--config: /nowhere/to/be/found: No such file or directory");
  }
}

// A reload on SIGHUP keeps the original flags and rereads the file.
TEST_F(ConfigTest, FlagsAreReplayedOnReload) {
  std::vector<GivenFlag> saved_flags;
  verb_.on_run([&] {
    saved_flags = given_flags(verb_);
    (void)resolve_settings(verb_, [](const std::string&) { return std::nullopt; });
    return Outcome<>();
  });
  ASSERT_EQ(parse("client_listen = 'f:1'\nsnapshot_log_mib = 7\n", {"--client-listen", "c:1", "--insecure-plaintext"}),
            "");
  const auto again = [&] {
    CommandLine command_line("conclave", "");
    const Command verb = command_line.top();
    std::string listen = "d:1";
    uint64_t mib = 64;
    bool plain = false;
    verb.add_string("--client-listen", "TEXT", listen, "");
    verb.add_bounded("--snapshot-log-mib", mib, {1, 1000}, "");
    verb.add_switch("--insecure-plaintext", plain, "");
    add_config_flag(verb);
    replay_flags(verb, saved_flags);
    (void)resolve_settings(verb, [](const std::string&) { return std::nullopt; });
    return fmt::format("{} {} {}", listen, mib, plain);
  };
  EXPECT_EQ(again(), "c:1 7 true");
  std::ofstream(path_, std::ios::trunc) << "client_listen = 'f:2'\nsnapshot_log_mib = 8\n";
  EXPECT_EQ(again(), "c:1 8 true");
  std::ofstream(path_, std::ios::trunc) << "snapshot_log_mib = 5000\n";
  EXPECT_THROW((void)again(), UsageError);
}

TEST(ConfigFileTest, HasTextNumbersAndTruth) {
  const auto file = parse_config("a = \"x\"\nb = -3\n# nothing\nc = true\n");
  ASSERT_TRUE(file);
  EXPECT_EQ(file->at("a").text, "x");
  EXPECT_EQ(file->at("b").text, "-3");
  EXPECT_EQ(file->at("c").text, "true");
  EXPECT_EQ(file->at("c").line, 4U);
  EXPECT_FALSE(parse_config("a = 1.5"));
  EXPECT_FALSE(parse_config("a = 1\na = 2"));
}

}  // namespace
}  // namespace conclave::cli
