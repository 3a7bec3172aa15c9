# The default test command builds with gcc and the sanitizers, and runs few seeds. The other builds run many.
set(quick OFF)
if(TF_SANITIZE AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
    set(quick ON)
endif()

# Folders of tests. Labels of ctest: unit, sim, fuzz (tests/README.md).
foreach(folder support harness unit sim fuzz bench interop compat)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
        add_subdirectory(${folder})
    endif()
endforeach()

if(quick) # the scripts start these programs thousands of times, and this saves a third of each start
    foreach(program twofold twofold-lab tf-forwarder tf-path)
        target_link_options(${program} PRIVATE -no-pie -static-libasan -static-libubsan)
    endforeach()
endif()
