#include "node/lab/trace_file.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

static bool refuse(tf_recording_error *error, const char *cause)
{
    (void)snprintf(error->text, sizeof(error->text), "%s", cause);
    return false;
}

static bool measure(const char *path, size_t *size, tf_recording_error *error)
{
    struct stat status;
    if (stat(path, &status) != 0) {
        return refuse(error, strerror(errno));
    }
    if (!S_ISREG(status.st_mode)) {
        return refuse(error, S_ISDIR(status.st_mode) ? strerror(EISDIR) : "not a regular file");
    }
    if (status.st_size > (off_t)TF_TRACE_FILE_MIB_MAX << 20) {
        (void)snprintf(error->text, sizeof(error->text), "too large; %u MiB is the maximum", TF_TRACE_FILE_MIB_MAX);
        return false;
    }
    *size = (size_t)status.st_size;
    return true;
}

static bool read_text(const char *path, uint8_t *text, size_t *size, tf_recording_error *error)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return refuse(error, strerror(errno));
    }
    *size = fread(text, 1, *size, file);
    bool good = ferror(file) == 0 || refuse(error, strerror(errno));
    (void)fclose(file);
    return good;
}

bool tf_trace_file_read(tf_recording *out, const char *path, tf_recording_error *error)
{
    size_t size = 0;
    *error = (tf_recording_error){0};
    if (!measure(path, &size, error)) {
        return false;
    }
    uint8_t *text = malloc(size + 1);
    tf_recording recording = {.times = malloc(tf_recording_room(size) * sizeof(*recording.times))};
    bool good = false;
    if (text == NULL || recording.times == NULL) {
        (void)refuse(error, "out of memory");
    } else if (read_text(path, text, &size, error) && tf_recording_parse(&recording, tf_slice_of(text, size), error)) {
        good = true;
        *out = recording;
        recording.times = NULL; /* handed over */
    }
    free(recording.times);
    free(text);
    return good;
}

void tf_trace_file_print_error(FILE *out, const char *path, const tf_recording_error *error)
{
    if (error->line != 0) {
        (void)fprintf(out, "%s:%zu: %s\n", path, error->line, error->text);
    } else {
        (void)fprintf(out, "%s: %s\n", path, error->text);
    }
}
