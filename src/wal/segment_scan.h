// Scans a segment for batches and classifies damage as a torn write, a hole or an uncertain tail.
// docs/internals/formats/log.md explains the rules.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "wal/head.h"
#include "wal/record.h"
#include "wal/segment_image.h"

namespace conclave::wal {

// The manifest's information about a segment.
struct SegmentScanPlan {
  SegmentIdentity segment_identity;
  uint64_t sequence = 0;
  // In a sealed segment, everything before `end_sector` was durable. Otherwise the scan has to find the end.
  bool sealed = false;
  uint32_t end_sector = 0;  // set only if sealed
};

// A scanned record. Its header can be intact while its payload is damaged.
struct FoundRecord {
  bool is_header_intact = false;
  bool is_payload_intact = false;
  RecordHeader header;
  uint32_t payload_offset = 0;  // offset into the batch's concatenated sector payloads
};

// Gives access to the records of one batch in a SegmentImage.
class BatchBody {
 public:
  // Switches to another batch and verifies its sectors.
  void attach(SegmentImage& image, const SegmentIdentity& segment_identity, const BatchHead& head, uint32_t head_size);
  // Returns the records in order. A record that was not found has neither a good header nor a good payload.
  [[nodiscard]] const std::vector<FoundRecord>& records();
  // Returns an intact record's payload. It is copied into `scratch` if it spans sectors.
  [[nodiscard]] ByteView payload(const FoundRecord& record, std::string& scratch);
  // Returns true if every sector of the batch is intact.
  [[nodiscard]] bool is_intact() const { return is_intact_; }
  // Returns true if any sector of the batch is unwritten or torn.
  [[nodiscard]] bool has_unwritten_or_torn_sectors() const { return has_unwritten_or_torn_sectors_; }
  // Returns true if every record is readable, even if other parts of the batch are damaged.
  [[nodiscard]] bool are_records_intact();

 private:
  // Sets `out` to a range of the batch's payload, using `scratch` if needed. Returns false if a sector is damaged.
  bool read_payload_range(uint32_t offset, uint32_t bytes, std::string& scratch, ByteView& out);

  SegmentImage* image_ = nullptr;
  SegmentIdentity segment_identity_;
  const BatchHead* head_ = nullptr;
  uint32_t head_size_ = 0;
  std::vector<uint8_t> sector_intact_;
  bool is_intact_ = true;
  bool has_unwritten_or_torn_sectors_ = false;
  bool records_parsed_ = false;
  std::vector<FoundRecord> records_;
};

enum class BatchVerdict : uint8_t {
  kIntact,     // every record is readable
  kDamaged,    // the batch was durable, but some records are now unreadable and become holes
  kUncertain,  // the last batch was fully written and may have been acknowledged, but has unreadable records
};

enum class TailVerdict : uint8_t {
  kClean,                // nothing follows the last batch
  kTorn,                 // an incomplete write follows, which was never acknowledged
  kUncertain,            // the last batch was reported as uncertain
  kUncertainUnreadable,  // a completely unreadable batch follows, which may have been acknowledged
};

class ScanVisitor {
 public:
  virtual ~ScanVisitor() = default;
  virtual void on_batch(const BatchHead& head, BatchBody& body, BatchVerdict verdict) = 0;
  // Reports that the sectors in this range held acknowledged batches that are completely unreadable.
  virtual void on_gap(uint32_t from_sector, uint32_t to_sector) = 0;
};

struct ScanResult {
  TailVerdict tail = TailVerdict::kClean;
  uint32_t end_sector = 0;         // the end of the last batch or gap
  uint64_t last_batch_number = 0;  // the number of the last batch, or zero
};

// Reports each batch and gap to `visitor`, in order. Unreadable sectors are not an error.
[[nodiscard]] Result<ScanResult> scan_segment(SegmentImage& image, const SegmentScanPlan& plan, ScanVisitor& visitor);

// Decodes the head of the batch at `start_sector` and returns its size. Fails with kUnreadable if both copies are
// damaged.
[[nodiscard]] Result<uint32_t> find_batch(SegmentImage& image, const SegmentScanPlan& plan, uint32_t start_sector,
                                          BatchHead& head, std::string& head_text);

}  // namespace conclave::wal
