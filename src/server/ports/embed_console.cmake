# Writes the console's files into one C++ file: cmake -D FILES=a;b -D OUTPUT=console_files.cc -P embed_console.cmake
set(rows "")
foreach(path IN LISTS FILES)
  get_filename_component(name ${path} NAME)
  file(READ ${path} hex HEX)
  string(REGEX REPLACE "(..)" "\\\\x\\1" escaped "${hex}")
  string(APPEND rows "      {\"${name}\", \"${escaped}\"sv},\n")
endforeach()
file(WRITE ${OUTPUT} "#include <vector>

#include \"server/ports/console.h\"

std::span<const conclave::server::ConsoleFile> conclave::server::embedded_console_files() {
  using namespace std::string_view_literals;
  static const std::vector<ConsoleFile> kFiles = {
${rows}  };
  return kFiles;
}
")
