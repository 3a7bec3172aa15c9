# tf_test(<name> <label> <seconds>): registers the executable <name> with ctest. The seconds only end what hangs. Check
# gets no clock of its own, and under the sanitizers no fork, so that leaks are seen.
function(tf_test name label seconds)
    add_test(NAME ${name} COMMAND ${name} ${ARGN})
    set(environment CK_DEFAULT_TIMEOUT=0)
    if(TF_SANITIZE)
        list(APPEND environment CK_FORK=no)
    endif()
    if(quick)
        list(APPEND environment TF_QUICK=1)
    endif()
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77 LABELS ${label} TIMEOUT ${seconds} ENVIRONMENT "${environment}")
endfunction()

# tf_skipped_test(<name> <label> <reason>): reports a test that cannot be built on this system.
function(tf_skipped_test name label reason)
    add_test(NAME ${name} COMMAND sh -c "echo '${reason}' && exit 77")
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77 LABELS ${label})
endfunction()

tf_library(tf_support
    SOURCES
        no_marks.c
        protocol_md.c
    LINK
        tf_sim_support
)
target_compile_definitions(tf_support PUBLIC TF_PROTOCOL_MD="${PROJECT_SOURCE_DIR}/proto/PROTOCOL.md"
                                             TF_EXAMPLES_MD="${PROJECT_SOURCE_DIR}/proto/EXAMPLES.md")
if(TF_SANITIZE)
    target_link_options(tf_support INTERFACE LINKER:--wrap=_mark_point)
endif()

tf_library(tf_ref_nodes SOURCES ref_chain.c ref_nodes.c LINK tf_router tf_support)
tf_library(tf_session_pair SOURCES session_pair.c LINK tf_router tf_support)

# Apart from the rest: who links it has these calls in place of the C library's.
tf_library(tf_faulty_sockets SOURCES faulty_sockets.c LINK tf_support)

# Apart from the rest, which does not link the product's edges.
tf_library(tf_lossy_files
    SOURCES
        files_vfs.c
        files_vfs_lock.c
        lossy_disk.c
        lossy_files.c
        lossy_inode.c
        lossy_names.c
    LINK
        tf_node
        tf_sim_support
)

# Preloaded into programs of any build, so it has no sanitizer.
add_library(machine MODULE machine.c)
target_compile_definitions(machine PRIVATE _GNU_SOURCE)
target_compile_options(machine PRIVATE -fno-sanitize=all)
target_link_options(machine PRIVATE -fno-sanitize=all)
