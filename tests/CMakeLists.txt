# Folders of tests. Labels of ctest: unit, sim, fuzz (tests/README.md).
foreach(folder support harness unit sim fuzz bench interop compat)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
        add_subdirectory(${folder})
    endif()
endforeach()
