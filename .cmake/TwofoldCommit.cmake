# tf_commit: the commit that is being built, or "unknown".
set(tf_commit "$Format:%h$") # `git archive` (see .gitattributes) and deploy/build-packages fill this in
if(EXISTS ${PROJECT_SOURCE_DIR}/.git)
    execute_process(COMMAND git rev-parse --git-path logs/HEAD --short=7 HEAD WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
                    OUTPUT_VARIABLE answer ERROR_QUIET)
    if(answer MATCHES "^([^\n]+)\n([0-9a-f]+)\n$")
        set(tf_commit ${CMAKE_MATCH_2})
        get_filename_component(reflog ${CMAKE_MATCH_1} ABSOLUTE BASE_DIR ${PROJECT_SOURCE_DIR})
        if(EXISTS ${reflog}) # changes whenever HEAD moves
            set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${reflog})
        endif()
    endif()
endif()
if(NOT tf_commit MATCHES "^[0-9a-f]+$")
    set(tf_commit unknown)
endif()
