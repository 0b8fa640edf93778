// Defines the functions that the downloaded RocksDB needs from libstdc++ 14, for systems with version 12 or 13.

#include <cstring>
#include <cxxabi.h>
#include <exception>
// With libstdc++ 12, including this header initializes the standard streams.
#include <iostream>
#include <string>

#if !defined(__x86_64__) || !defined(__GLIBC__) || _GLIBCXX_RELEASE < 12 || !_GLIBCXX_USE_CXX11_ABI
#error "the prebuilt RocksDB needs x86-64, glibc and libstdc++ 12 or later"
#elif _GLIBCXX_RELEASE == 12

namespace std {
// Object files refer to this function, but never call it.
void ios_base_library_init() {}
}

// The case of std::string::replace in which the new text lies within the string itself. The first parameter stands for
// `this`, and `tail` is the number of characters after the replaced ones.
void replace_overlapping(void*, char* place, size_t old_length, const char* text, size_t new_length, size_t tail)
    asm("_ZNSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEE15_M_replace_coldEPcmPKcmm");

void replace_overlapping(void*, char* place, size_t old_length, const char* text, size_t new_length, size_t tail) {
    const std::string copy(text, new_length);
    std::memmove(place + new_length, place + old_length, tail);
    std::memcpy(place, copy.data(), new_length);
}

#endif

#if _GLIBCXX_RELEASE < 14

// Called when an exception leaves a noexcept function. It is weak because the static libstdc++ has it too.
extern "C" __attribute__((weak)) void __cxa_call_terminate(void* exception) noexcept {
    if (exception != nullptr) {
        abi::__cxa_begin_catch(exception);
    }
    std::terminate();
}

#endif
