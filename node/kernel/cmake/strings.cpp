// An optimized std::string for the dev profile. Under C++20 every object has its own copy of these functions, and the
// linker keeps the first. The unoptimized copies of Core and RocksDB would take a quarter of a test's time.

#include <string>

template class std::basic_string<char>;
template std::string::basic_string(const char*, const std::allocator<char>&);
template std::string std::operator+(const std::string&, const std::string&);
template std::string std::operator+(const std::string&, const char*);
template std::string std::operator+(std::string&&, const std::string&);
template std::string std::operator+(std::string&&, const char*);
