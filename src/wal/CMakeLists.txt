find_path(ZSTD_INCLUDE zstd.h REQUIRED)
find_library(ZSTD_LIBRARY zstd REQUIRED)
conclave_library(conclave_wal
  SOURCES batch.cc batch_encoder.cc blank.cc entry_index.cc group_state.cc head.cc inspect.cc log.cc open.cc segment_maker.cc
    manifest.cc queue.cc record.cc replay.cc sector.cc segment_image.cc segment_scan.cc snapshot.cc snapshot_format.cc write_path.cc
    lost_files.cc reading.cc
  DEPENDS conclave_base conclave_env
  PRIVATE_NAMES kFormatVersion)
target_include_directories(conclave_wal SYSTEM PRIVATE ${ZSTD_INCLUDE})
target_link_libraries(conclave_wal PRIVATE ${ZSTD_LIBRARY})
conclave_test(wal_test
  SOURCES format_test.cc log_test.cc snapshot_test.cc write_path_test.cc
  DEPENDS conclave_wal)
