#include "diagnosis/problem.h"

#include <utility>

namespace conclave::diagnosis {

Problem make_problem(Subject subject, std::string_view severity, std::string_view finding, std::string text,
                     std::string remedy) {
  Problem problem;
  problem.set_kind(std::string(subject.kind));
  problem.set_name(std::string(subject.name));
  problem.mutable_finding()->set_severity(std::string(severity));
  problem.mutable_finding()->set_name(std::string(finding));
  problem.mutable_finding()->set_text(std::move(text));
  problem.mutable_finding()->set_what_to_do(std::move(remedy));
  return problem;
}

}  // namespace conclave::diagnosis
