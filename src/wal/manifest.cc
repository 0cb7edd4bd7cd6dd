#include "wal/manifest.h"

#include <algorithm>
#include <array>
#include <charconv>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mark.h"

namespace conclave::wal {
namespace {

constexpr uint32_t kMagic = 0x6d776c43;  // "Clwm" in ASCII
constexpr uint32_t kFormatVersion = 1;
constexpr std::string_view kSegmentPrefix = "segment-";
constexpr size_t kHeaderBytes = 12;  // magic, version, length
// Keeps sector indexes well within 32 bits.
constexpr uint64_t kSegmentBytesMax = uint64_t{1} << 32;

Result<std::string> read_file(env::Disk& disk, std::string_view path) {
  ASSIGN_OR_RETURN(const auto file, disk.open(path, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->size());
  if (size > kManifestBytesMax) return fail(ErrorCode::kMalformed, "manifest of {} bytes", size);
  std::string bytes(size, '\0');
  RETURN_IF_ERROR(file->read(0, bytes));
  return bytes;
}

}  // namespace

std::string segment_path(uint32_t slot) {
  return fmt::format("{}/{}{:08}", kLogDirectory, kSegmentPrefix, slot);
}

std::optional<uint32_t> parse_segment_slot(std::string_view name) {
  if (!name.starts_with(kSegmentPrefix)) return std::nullopt;
  const std::string_view digits = name.substr(kSegmentPrefix.size());
  uint32_t slot = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), slot);
  if (error != std::errc() || end != digits.data() + digits.size() || digits.size() < 8) return std::nullopt;
  return slot;
}

void encode_manifest(const Manifest& manifest, std::string& out) {
  const size_t begin = out.size();
  ByteWriter writer(out);
  writer.fixed(kMagic);
  writer.fixed(kFormatVersion);
  writer.fixed(uint32_t{0});  // placeholder for the length
  writer.fixed(manifest.owner.cluster.value());
  writer.fixed(manifest.owner.node.value());
  writer.fixed(manifest.generation);
  writer.fixed(manifest.segment_bytes);
  writer.varint(manifest.segments.size());
  for (const ManifestSegment& segment : manifest.segments) {
    writer.varint(segment.sequence);
    writer.varint(segment.slot);
    writer.varint(segment.first_batch_number);
    writer.fixed(static_cast<uint8_t>((segment.sealed ? 1 : 0) | (segment.all_groups_uncertain ? 2 : 0)));
    writer.varint(segment.end_sector);
    writer.varint(segment.uncertain_groups.size());
    for (const UncertainGroup& doubt : segment.uncertain_groups) {
      writer.varint(doubt.group.value());
      writer.fixed(static_cast<uint8_t>(doubt.certainty));
      writer.varint(doubt.uncertain_incarnation.value());
    }
  }
  store_le(out.data() + begin + 8, static_cast<uint32_t>(out.size() - begin + 4));
  writer.fixed(crc32c(ByteView(out).substr(begin)));
}

Result<Manifest> decode_manifest(ByteView bytes) {
  if (bytes.size() < kHeaderBytes + 4 ||
      // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the size is checked just above
      load_le<uint32_t>(bytes.data()) != kMagic) {
    return fail(ErrorCode::kMalformed, "manifest: none here");
  }
  // The file may be longer than the manifest, because it is overwritten in place.
  const auto length = load_le<uint32_t>(bytes.data() + 8);
  if (length < kHeaderBytes + 4 || length > bytes.size()) return fail(ErrorCode::kMalformed, "manifest: cut");
  const ByteView covered = bytes.substr(0, length - 4);
  if (load_le<uint32_t>(bytes.data() + covered.size()) != crc32c(covered)) {
    return fail(ErrorCode::kMalformed, "manifest: wrong checksum");
  }
  if (const auto version = load_le<uint32_t>(bytes.data() + 4); version != kFormatVersion) {
    return fail(ErrorCode::kVersion, "manifest of version {}", version);
  }
  ByteReader reader(covered.substr(kHeaderBytes));
  Manifest manifest;
  manifest.owner.cluster = ClusterId(reader.fixed<uint64_t>());
  manifest.owner.node = NodeId(reader.fixed<uint64_t>());
  manifest.generation = reader.fixed<uint64_t>();
  manifest.segment_bytes = reader.fixed<uint64_t>();
  const uint64_t count = reader.varint();
  if (manifest.segment_bytes < kBlockBytes || manifest.segment_bytes % kBlockBytes != 0 ||
      manifest.segment_bytes > kSegmentBytesMax || count == 0 || count > kSegmentsMax) {
    reader.reject();
  }
  for (uint64_t i = 0; i < count && reader.ok(); ++i) {
    ManifestSegment segment;
    segment.sequence = reader.varint();
    const uint64_t slot = reader.varint();
    segment.first_batch_number = reader.varint();
    const auto flags = reader.fixed<uint8_t>();
    segment.sealed = (flags & 1) != 0;
    segment.all_groups_uncertain = (flags & 2) != 0;
    const uint64_t end_sector = reader.varint();
    const uint64_t uncertain_groups = reader.varint();
    // Sequence and batch numbers must increase, and every segment except the last must be sealed.
    const bool in_order =
        manifest.segments.empty() || (manifest.segments.back().sequence < segment.sequence &&
                                      manifest.segments.back().first_batch_number < segment.first_batch_number);
    if (flags > 3 || slot > UINT32_MAX || end_sector > manifest.segment_bytes / kSectorBytes || !in_order ||
        segment.first_batch_number == 0 || segment.first_batch_number > kBatchNumberMax ||
        segment.sealed != (i + 1 < count)) {
      reader.reject();
    }
    segment.slot = static_cast<uint32_t>(slot);
    segment.end_sector = static_cast<uint32_t>(end_sector);
    for (uint64_t k = 0; k < uncertain_groups && reader.ok(); ++k) {
      UncertainGroup doubt;
      doubt.group = GroupId(reader.varint());
      const auto certainty = reader.fixed<uint8_t>();
      if (!doubt.group.is_set() || certainty > static_cast<uint8_t>(StateCertainty::kRolledBack)) reader.reject();
      doubt.certainty = static_cast<StateCertainty>(certainty);
      doubt.uncertain_incarnation = Incarnation(reader.varint());
      segment.uncertain_groups.push_back(doubt);
    }
    manifest.segments.push_back(std::move(segment));
  }
  if (!reader.finished()) return fail(ErrorCode::kMalformed, "manifest: invalid field");
  return manifest;
}

Result<ManifestReadResult> read_manifests(env::Disk& disk) {
  ManifestReadResult finding;
  for (const std::string_view path : kManifestPaths) {
    finding.second_copy_damaged = true;  // cleared below if this copy is intact
    auto bytes = read_file(disk, path);
    if (!bytes) {
      const ErrorCode code = bytes.error().code;
      if (code == ErrorCode::kNotFound) {
        finding.damage.push_back(fmt::format("{} is missing", path));
        continue;
      }
      finding.present = true;
      if (code != ErrorCode::kUnreadable && code != ErrorCode::kOutOfRange && code != ErrorCode::kMalformed) {
        return std::unexpected(std::move(bytes).error());
      }
      finding.damage.push_back(fmt::format("{}: {}", path, bytes.error().message));
      continue;
    }
    finding.present = true;
    auto manifest = decode_manifest(*bytes);
    if (!manifest) {
      // A manifest from a newer version is not damaged and must not be overwritten.
      if (manifest.error().code == ErrorCode::kVersion) return std::unexpected(std::move(manifest).error());
      finding.damage.push_back(fmt::format("{}: {}", path, manifest.error().message));
      continue;
    }
    finding.second_copy_damaged = false;
    if (!finding.valid || manifest->generation > finding.manifest.generation) {
      if (finding.valid) {
        REACHED(wal_manifest_second_is_newer);
        finding.damage.push_back(fmt::format("{} has a later generation than the first copy", path));
      }
      finding.manifest = std::move(*manifest);
      finding.valid = true;
    }
  }
  return finding;
}

Status write_manifests(env::Disk& disk, const Manifest& manifest, ManifestOrder order) {
  std::string bytes;
  encode_manifest(manifest, bytes);
  const size_t first = order == ManifestOrder::kSecondCopyFirst ? 1 : 0;
  for (const std::string_view path : {kManifestPaths[first], kManifestPaths[1 - first]}) {
    auto file = disk.open(path, {.mode = env::OpenMode::kWrite});
    bool created = false;
    if (!file && file.error().code == ErrorCode::kNotFound) {
      file = disk.open(path, {.mode = env::OpenMode::kCreate});
      created = true;
    }
    if (!file) return std::unexpected(std::move(file).error());
    std::string padded = bytes;
    if (created) padded.resize(std::max(bytes.size(), kManifestReservedBytes), '\0');
    RETURN_IF_ERROR((*file)->write_durable(0, padded));
    if (created) RETURN_IF_ERROR(disk.sync_directory(kLogDirectory));
  }
  return {};
}

}  // namespace conclave::wal
