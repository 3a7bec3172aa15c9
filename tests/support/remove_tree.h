/* Removes a test's temporary directory. */
#ifndef TF_TESTS_SUPPORT_REMOVE_TREE_H
#define TF_TESTS_SUPPORT_REMOVE_TREE_H

#include <ftw.h>
#include <stdio.h>

static inline int tf_test_remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

/* Does not follow symbolic links. Returns 0, or -1 with errno set. */
static inline int tf_test_remove_tree(const char *path)
{
    return nftw(path, tf_test_remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

#endif
