// RocksDB chooses its CRC32C when it is compiled. On x86-64 its file is compiled twice, each time into a namespace of its
// own, and these functions choose at run time: virtual processors often lack the instructions.
#include "util/crc32c.h"

namespace rocksdb_portable::crc32c {
uint32_t Extend(uint32_t, const char*, size_t);
uint32_t Crc32cCombine(uint32_t, uint32_t, size_t);
}

namespace rocksdb_sse42::crc32c {
uint32_t Extend(uint32_t, const char*, size_t);
}

namespace ROCKSDB_NAMESPACE::crc32c {

static bool HasInstructions() {
  static const bool has = (__builtin_cpu_init(), __builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul"));
  return has;
}

std::string IsFastCrc32Supported() { return HasInstructions() ? "Supported on x86" : "Not supported on x86"; }

uint32_t Extend(uint32_t crc, const char* data, size_t size) {
  return HasInstructions() ? rocksdb_sse42::crc32c::Extend(crc, data, size)
                           : rocksdb_portable::crc32c::Extend(crc, data, size);
}

uint32_t Crc32cCombine(uint32_t first, uint32_t second, size_t second_size) {
  return rocksdb_portable::crc32c::Crc32cCombine(first, second, second_size);
}

}
