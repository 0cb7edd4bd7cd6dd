#include "sim/timeline/reader.h"

#include <memory>

namespace conclave::sim {

std::optional<TimelineCheck::Answer> read_timeline(World& world, NodeCluster& cluster, size_t node) {
  TimelineCheck::Answer answer{.complete_through = cluster.server(node)->replica()->applied().value()};
  v1::TimelineQuery query;
  query.set_limit(static_cast<uint32_t>(97 + 100 * node));
  query.set_oldest_first(node % 2 == 0);
  while (true) {
    const auto response = std::make_shared<std::optional<NodeResponse>>();
    cluster.call(node, "/conclave.v1.Timeline/Query", query, [response](const NodeResponse& got) { *response = got; });
    for (const Instant end = world.now() + std::chrono::seconds(10); !*response && world.now() < end;)
      world.run_for(std::chrono::milliseconds(5));
    if (!*response || !(*response)->is_ok()) return std::nullopt;
    const auto page = parse_answer<v1::TimelinePage>((*response)->message);
    answer.records.insert(answer.records.end(), page.records().begin(), page.records().end());
    answer.gaps.insert(answer.gaps.end(), page.gaps().begin(), page.gaps().end());
    if (!page.more()) return answer;
    query.set_cursor(page.cursor());
  }
}

}  // namespace conclave::sim
