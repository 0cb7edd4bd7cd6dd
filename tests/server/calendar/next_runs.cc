// For each line "ZONE AFTER COUNT EXPRESSION", prints the next instants in Unix seconds, and then what tally() counts
// up to the last. A refused expression gets an empty line.
#include <iostream>
#include <string>

#include "calendar/recurrence.h"

int main() {
  std::string zone;
  std::string expression;
  int64_t start = 0;
  int count = 0;
  while (std::cin >> zone >> start >> count && std::getline(std::cin, expression)) {
    if (const auto recurrence = conclave::calendar::Recurrence::parse(expression, zone)) {
      int64_t last = start;
      for (auto due = recurrence->next_after(last); due && count > 0; due = recurrence->next_after(last), --count) {
        last = *due;
        std::cout << last << ' ';
      }
      std::cout << recurrence->tally(start, last).count;
    }
    std::cout << '\n';
  }
}
