/* Check writes every passed assertion to a file, so that it can say where a forked test crashed. That is a system call
 * for each assertion. Builds with the sanitizers do not fork and report the place of a crash themselves, so they link
 * this function in place of Check's. */
void tf_test_no_mark(const char *file, int line) __asm__("__wrap__mark_point");

void tf_test_no_mark(const char *file, int line)
{
    (void)file;
    (void)line;
}
