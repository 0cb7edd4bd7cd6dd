#include "server/data/formation_files.h"

#include <fstream>

#include <gtest/gtest.h>

#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"
#include "server/data/small_file.h"

namespace conclave::server {
namespace {

TEST(GenerationTest, TheFileIsReadBackAndDamageIsNoNumber) {
  const env::TemporaryDirectory directory;
  const std::string& path = directory.path();
  const auto disk = env::PosixDisk::open_directory(path).value();
  EXPECT_EQ(read_generation(*disk).value(), GenerationRecord());
  // Each write replaces the previous file by using its spare.
  for (const bool has_data : {false, true, false}) {
    const GenerationRecord record{.number = 0xfedcba9876543210, .has_data = has_data};
    ASSERT_TRUE(write_generation(*disk, record));
    EXPECT_EQ(read_generation(*disk).value(), record);
  }
  {
    std::fstream file(path + "/generation", std::ios::binary | std::ios::in | std::ios::out);
    file.seekp(30);
    file.put('f');
    file.put('f');
  }
  EXPECT_EQ(read_generation(*disk).value(), GenerationRecord());
}

TEST(OriginTest, TheFileKeepsItsFormAndDamageIsAnError) {
  const env::TemporaryDirectory directory;
  const std::string& path = directory.path();
  const auto disk = env::PosixDisk::open_directory(path).value();
  EXPECT_EQ(read_origin(*disk).value(), Origin());
  const Origin origin{.kind = Origin::Kind::kContinuing, .cluster = ClusterId(1), .generation = 0xab, .revision = 16};
  ASSERT_TRUE(write_origin(*disk, origin));
  EXPECT_EQ(read_origin(*disk).value(), origin);
  const std::string text = read_small_file(*disk, "origin").value();
  EXPECT_TRUE(
      text.starts_with("conclave origin 1\nkind continuing\ncluster 0000000000000001\n"
                       "generation 00000000000000ab\nrevision 0000000000000010\ncrc32c "));
  for (size_t at = 0; at < text.size(); ++at) {
    std::string flipped = text;
    flipped[at] = static_cast<char>(flipped[at] ^ 1);
    for (const std::string& damaged : {flipped, text.substr(0, at)}) {
      ASSERT_TRUE(write_small_file(*disk, "origin", damaged));
      EXPECT_FALSE(read_origin(*disk)) << damaged;
    }
  }
}

}  // namespace
}  // namespace conclave::server
