// Reads and writes the two small files in which Formation keeps its records: `generation` and `origin`.
#pragma once

#include "base/error.h"
#include "env/disk.h"
#include "server/formation/generation.h"
#include "server/formation/origin.h"

namespace conclave::server {

inline constexpr std::string_view kOriginFile = "origin";

// A missing or damaged file yields an unknown generation. Fails with kIo.
[[nodiscard]] Result<GenerationRecord> read_generation(env::Disk& disk);
[[nodiscard]] Status write_generation(env::Disk& disk, const GenerationRecord& record);

// A missing file yields Origin(). Fails with kMalformed or kIo.
[[nodiscard]] Result<Origin> read_origin(env::Disk& disk);
[[nodiscard]] Status write_origin(env::Disk& disk, const Origin& origin);

}  // namespace conclave::server
