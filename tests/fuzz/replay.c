/* Passes each file on the command line to a fuzz target once, without libFuzzer. */
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The buffer has exactly the file's size, so that the sanitizer reports a read past its end. */
static bool replay(FILE *file)
{
    struct stat status;
    if (fstat(fileno(file), &status) != 0) {
        return false;
    }
    const size_t size = (size_t)status.st_size;
    uint8_t *data = malloc(size);
    const bool complete = data != NULL && fread(data, 1, size, file) == size;
    if (complete) {
        (void)LLVMFuzzerTestOneInput(data, size); /* a target aborts when it finds a fault */
    }
    free(data);
    return complete;
}

int main(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        (void)fprintf(stderr, "Running: %s\n", argv[i]);
        FILE *file = fopen(argv[i], "rb");
        if (file == NULL || !replay(file) || fclose(file) != 0) {
            perror(argv[i]);
            exit(1);
        }
    }
    return 0;
}
