// Helps to write metrics in the text format of Prometheus.
#pragma once

#include <string>
#include <string_view>

#include "base/to_text.h"

namespace conclave {

[[nodiscard]] inline std::string escape_label(std::string_view text) {
  std::string escaped;
  for (const char c : to_text(text)) {
    if (c == '\\' || c == '"') escaped += '\\';
    escaped += c == '\n' ? std::string_view("\\n") : std::string_view(&c, 1);
  }
  return escaped;
}

}  // namespace conclave
