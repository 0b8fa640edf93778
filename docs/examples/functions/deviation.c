// A user aggregate in C: the standard deviation of doubles, in one pass. How to build and use it: docs/develop/functions.md.
//
// Its state is a vector<double, 3>: how many values there were, their mean, and the sum of their squared distances from it.

#include <stdint.h>

#define EXPORT(name) __attribute__((export_name(name)))

// First the arguments, then the result; each value stands behind four bytes with its length.
static uint8_t buffer[64];

static double get(int at) {
    uint64_t bits;
    __builtin_memcpy(&bits, buffer + at, 8);
    bits = __builtin_bswap64(bits);
    double number;
    __builtin_memcpy(&number, &bits, 8);
    return number;
}

static void put(int at, double number) {
    uint64_t bits;
    __builtin_memcpy(&bits, &number, 8);
    bits = __builtin_bswap64(bits);
    __builtin_memcpy(buffer + at, &bits, 8);
}

// The value that was put at 4 has so many bytes; -1: it is null.
static uint64_t result(int32_t length) {
    uint32_t bits = __builtin_bswap32(length);
    __builtin_memcpy(buffer, &bits, 4);
    return (uint64_t)(uintptr_t)buffer << 32 | (4 + (length < 0 ? 0 : length));
}

EXPORT("alloc") uint8_t *alloc(uint32_t length) {
    if (length > sizeof buffer) __builtin_trap();
    return buffer;
}

// deviation_step(state vector<double, 3>, x double) RETURNS vector<double, 3>
EXPORT("deviation_step") uint64_t step(uint8_t *address, uint32_t length) {
    // CQL has empty doubles too.
    if (length < 4 + 24 + 4 + 8) return result(24);
    double count = get(4) + 1, mean = get(12), x = get(32);
    double next_mean = mean + (x - mean) / count;
    put(4, count);
    put(12, next_mean);
    put(20, get(20) + (x - mean) * (x - next_mean));
    return result(24);
}

// deviation_end(state vector<double, 3>) RETURNS double
EXPORT("deviation_end") uint64_t end(uint8_t *address, uint32_t length) {
    if (get(4) == 0) return result(-1);
    put(4, __builtin_sqrt(get(20) / get(4)));
    return result(8);
}
