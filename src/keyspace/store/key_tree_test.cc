// Compares KeyTree with std::map, using keys that share prefixes, are prefixes of each other or contain zero bytes.
#include "keyspace/store/key_tree.h"

#include <map>
#include <memory>
#include <memory_resource>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/random.h"

namespace conclave::keyspace {
namespace {

class KeyTreeTest : public testing::Test {
 protected:
  // Allocates a key with one version.
  Key* make(const std::string& bytes) {
    Key* key = static_cast<Key*>(records_.allocate(sizeof(Key) + bytes.size()));
    key->size = static_cast<uint32_t>(bytes.size());
    std::memcpy(key + 1, bytes.data(), bytes.size());
    key->head = static_cast<Version*>(records_.allocate(sizeof(Version)));
    *key->head = {};
    return key;
  }
  static void set(Key* key, int64_t create) {
    key->head->create = create;
    key->head->sub_revision_and_flags = create == 0 ? Version::kTombstoneFlag : 0;
  }
  std::string random_key(Random& random) {
    static const std::string kStems[] = {"", "a", "registry/", "a/very/long/prefix/that/is/longer/than/what/fits/"};
    std::string key = kStems[random.below(4)];
    for (uint64_t i = 1 + random.below(9); i > 0; --i) key.push_back("\0\x01zab\xff"[random.below(6)]);
    return key;
  }
  std::pmr::monotonic_buffer_resource records_;
  Pool pool_;
};

TEST_F(KeyTreeTest, AgreesWithAMap) {
  for (uint64_t seed = 1; seed <= 6; ++seed) {
    Random random(seed);
    KeyTree tree(pool_);
    std::map<std::string, Key*> map;
    int64_t create = 1;
    uint64_t growing = seed % 2 == 0 ? 9 : 5;  // how many steps in ten grow the tree
    for (int step = 0; step < 12'000; ++step) {
      if (step == 6'000) growing = 10 - growing;
      std::string bytes = random_key(random);
      KeyTree::Path path;
      tree.find(bytes, path);
      auto known = map.find(bytes);
      ASSERT_EQ(path.key(), known == map.end() ? nullptr : known->second);
      ASSERT_EQ(tree.find(bytes), path.key());
      if (known == map.end() && random.below(10) < growing) {
        Key* key = make(bytes);
        int64_t since = random.chance(1, 5) ? 0 : ++create;
        set(key, since);
        tree.insert(path, key, since);
        map.emplace(bytes, key);
      } else if (known != map.end()) {
        int64_t since = random.below(10) < growing ? ++create : 0;
        set(known->second, since);
        tree.set_create_revision(path, since);
        if (since == 0) {
          tree.erase(path);
          map.erase(known);
        }
      } else if (!map.empty()) {
        auto next = map.lower_bound(bytes);
        if (next == map.end()) continue;
        tree.find(next->first, path);
        set(next->second, 0);
        tree.set_create_revision(path, 0);
        tree.erase(path);
        map.erase(next);
      }
      ASSERT_EQ(tree.size(), map.size());
      if (step % 500 != 0) continue;
      ASSERT_TRUE(tree.check_invariants()) << "seed " << seed << " step " << step;
      // Iterate forwards by position and by path, then backwards.
      KeyTree::Position at = tree.lower_bound({});
      bool more = tree.seek({}, path);
      for (const auto& [name, key] : map) {
        ASSERT_FALSE(at.is_end());
        ASSERT_TRUE(more);
        ASSERT_EQ(KeyTree::key_at(at), key);
        ASSERT_EQ(path.key(), key);
        KeyTree::advance(at);
        more = tree.advance(path);
      }
      ASSERT_TRUE(at.is_end());
      ASSERT_FALSE(more);
      at = tree.last_before(std::nullopt);
      for (auto entry = map.rbegin(); entry != map.rend(); ++entry) {
        ASSERT_EQ(KeyTree::key_at(at), entry->second);
        KeyTree::retreat(at);
      }
      ASSERT_TRUE(at.is_end());
      // Totals and searches over a random range.
      for (int i = 0; i < 20; ++i) {
        std::string begin = random_key(random);
        std::string end = random_key(random);
        KeyRange range{.begin = begin, .end = end, .kind = static_cast<KeyRange::Kind>(random.below(3))};
        KeyTree::SubtreeTotals wanted;
        std::vector<Key*> live;
        for (const auto& [name, key] : map) {
          if (!range.contains(name) || key->head->is_tombstone()) continue;
          wanted.add({1, key->head->create, key->head->create});
          live.push_back(key);
        }
        KeyTree::SubtreeTotals got = tree.totals(range);
        ASSERT_EQ(got.live_keys, wanted.live_keys);
        ASSERT_EQ(got.oldest, wanted.oldest);
        ASSERT_EQ(got.newest, wanted.newest);
        KeyTree::CreateRevisionQuery order{.descending = random.coin()};
        if (random.coin())
          order.create_revision_max = static_cast<int64_t>(1 + random.below(static_cast<uint64_t>(create) + 1));
        if (random.coin())
          order.create_revision_min = static_cast<int64_t>(1 + random.below(static_cast<uint64_t>(create) + 1));
        std::sort(live.begin(), live.end(), [&](Key* a, Key* b) {
          return order.descending ? a->head->create > b->head->create : a->head->create < b->head->create;
        });
        std::erase_if(live, [&](Key* key) {
          return key->head->create > order.create_revision_max || key->head->create < order.create_revision_min;
        });
        size_t count = random.below(7);
        if (live.size() > count) live.resize(count);
        std::vector<Key*> found;
        uint32_t units = static_cast<uint32_t>(random.below(30));
        while (!tree.first_by_create_revision(range, order, count, units, found))
          units = static_cast<uint32_t>(random.below(30));
        ASSERT_EQ(found, live);
      }
    }
  }
}

// Covers existing keys, missing keys, keys past the end and an empty tree.
TEST_F(KeyTreeTest, PrefetchAcceptsAnyKeys) {
  KeyTree tree(pool_);
  const std::vector<ByteView> asked = {"", "a", "k/000", "k/500", "k/5000", "k/999", "z"};
  tree.prefetch(asked);
  for (int i = 0; i < 1000; ++i) {
    Key* key = make(fmt::format("k/{:03}", i));
    set(key, 2 + i);
    KeyTree::Path path;
    tree.find(key->bytes(), path);
    tree.insert(path, key, 2 + i);
    if (i % 100 == 0) tree.prefetch(asked);
  }
  tree.prefetch(asked);
  tree.prefetch({});
  EXPECT_TRUE(tree.check_invariants());
  EXPECT_NE(tree.find("k/500"), nullptr);
}

TEST_F(KeyTreeTest, KeysOfOneRevisionComeInKeyOrder) {
  KeyTree tree(pool_);
  Random random(3);
  std::map<std::string, Key*> map;
  while (map.size() < 9'000) {
    std::string bytes = random_key(random);
    KeyTree::Path path;
    tree.find(bytes, path);
    if (path.key() != nullptr) continue;
    Key* key = make(bytes);
    int64_t create = static_cast<int64_t>(1 + map.size() / 700);
    set(key, create);
    tree.insert(path, key, create);
    map.emplace(bytes, key);
  }
  for (int64_t create = 1; create <= 12; ++create) {
    for (bool descending : {false, true}) {
      std::vector<Key*> wanted;
      for (const auto& [name, key] : map) {
        if (key->head->create == create && wanted.size() < 17) wanted.push_back(key);
      }
      KeyTree::CreateRevisionQuery order{.descending = descending};
      (descending ? order.create_revision_max : order.create_revision_min) = create;
      std::vector<Key*> found;
      uint32_t units = UINT32_MAX;
      ASSERT_TRUE(tree.first_by_create_revision({.kind = KeyRange::Kind::kFrom}, order, 17, units, found));
      ASSERT_EQ(found, wanted);
    }
  }
}

// Runs the queries of lock waiters, with keys created in ascending, descending and random order.
TEST_F(KeyTreeTest, AnswersByCreateRevisionCostTheSameInAnyKeyOrder) {
  constexpr int64_t kWaiters = 100'000;
  enum class KeyOrder { kAscending, kDescending, kRandom };
  for (KeyOrder key_order : {KeyOrder::kAscending, KeyOrder::kDescending, KeyOrder::kRandom}) {
    Pool pool;
    KeyTree tree(pool);
    Random random(7);
    std::map<int64_t, Key*> waiting;
    KeyRange lock{.begin = "lock/", .end = "lock0", .kind = KeyRange::Kind::kInterval};
    int64_t create = 1;
    auto add = [&](const std::string& bytes) {
      KeyTree::Path path;
      tree.find(bytes, path);
      Key* key = path.key();
      ++create;
      if (key != nullptr) {
        set(key, create);
        tree.set_create_revision(path, create);
      } else {
        key = make(bytes);
        set(key, create);
        tree.insert(path, key, create);
      }
      return key;
    };
    auto wait = [&](int64_t number) {
      if (key_order == KeyOrder::kDescending) number = 10'000'000 - number;
      if (key_order == KeyOrder::kRandom) number = static_cast<int64_t>(random.below(uint64_t{1} << 60));
      Key* key = add(fmt::format("lock/{:016x}", number));
      waiting[create] = key;
      (void)add(fmt::format("{}/{:x}", random.coin() ? "a" : "z", random.below(50'000)));
    };
    auto leave = [&](int64_t since) {
      auto at = waiting.find(since);
      KeyTree::Path path;
      tree.find(at->second->bytes(), path);
      set(at->second, 0);
      tree.set_create_revision(path, 0);
      if (random.coin()) tree.erase(path);
      waiting.erase(at);
    };
    // Runs a query, checks its result and returns its cost in work units.
    auto ask = [&](const KeyTree::CreateRevisionQuery& order, uint32_t units_given, bool& done) {
      uint32_t units = units_given;
      std::vector<Key*> found;
      done = tree.first_by_create_revision(lock, order, 1, units, found);
      if (done) {
        auto wanted = order.descending ? waiting.upper_bound(order.create_revision_max)
                                       : waiting.lower_bound(order.create_revision_min);
        if (order.descending) wanted = wanted == waiting.begin() ? waiting.end() : std::prev(wanted);
        EXPECT_EQ(found, wanted == waiting.end() ? std::vector<Key*>() : std::vector<Key*>{wanted->second});
      }
      return units_given - units;
    };
    for (int64_t i = 0; i < kWaiters; ++i) wait(i);
    bool done = false;
    for (bool descending : {false, true}) {
      EXPECT_LE(ask({.descending = descending}, 1'000'000, done), 8u);
      ASSERT_TRUE(done);
    }
    // The first query for a middle revision builds the sorted lists, over several slices.
    int slices = 0;
    for (done = false; !done; ++slices) (void)ask({.descending = true, .create_revision_max = create / 2}, 1024, done);
    EXPECT_LE(slices, 40);
    uint32_t max_cost = 0;
    uint32_t max_join_cost = 0;
    for (int round = 0; round < 2'000; ++round) {
      auto middle =
          std::next(waiting.lower_bound(static_cast<int64_t>(random.below(static_cast<uint64_t>(create)))), 0);
      if (middle == waiting.end()) continue;
      max_cost =
          std::max(max_cost, ask({.descending = true, .create_revision_max = middle->first - 1}, 1'000'000, done));
      max_cost = std::max(max_cost, ask({.create_revision_min = middle->first + 1}, 1'000'000, done));
      // A new waiter looks up its predecessor, a waiter in the middle gives up, and the holder releases the lock.
      wait(kWaiters + round);
      max_join_cost =
          std::max(max_join_cost,
                   ask({.descending = true, .create_revision_max = waiting.rbegin()->first - 1}, 1'000'000, done));
      leave(middle->first);
      if (round % 4 == 0) leave(waiting.begin()->first);
      max_cost = std::max(
          max_cost, ask({.descending = true, .create_revision_max = waiting.begin()->first - 1}, 1'000'000, done));
      EXPECT_LE(ask({}, 1'000'000, done), 8u);
    }
    EXPECT_TRUE(tree.check_invariants());
    // The bound allows for the parents of the leaves (under 70 for 100,000 keys), the leaves of one of them, and
    // rebuilding one sorted list.
    EXPECT_LE(max_cost, 500u) << static_cast<int>(key_order);
    EXPECT_LE(max_join_cost, 500u) << static_cast<int>(key_order);
    RecordProperty(fmt::format("dearest_{}", static_cast<int>(key_order)), static_cast<int>(max_cost));
  }
}

TEST_F(KeyTreeTest, KeysInOrderFillTheirLeaves) {
  KeyTree tree(pool_);
  size_t before = pool_.used_bytes();
  for (int i = 0; i < 10'000; ++i) {
    std::string bytes = std::to_string(1'000'000 + i);
    KeyTree::Path path;
    tree.find(bytes, path);
    Key* key = make(bytes);
    set(key, i + 2);
    tree.insert(path, key, i + 2);
  }
  EXPECT_LT(pool_.used_bytes() - before, 10'000u * 31);
  EXPECT_TRUE(tree.check_invariants());
}

}  // namespace
}  // namespace conclave::keyspace
