# Turns the files of the status page into NUL-terminated C arrays.
set(arrays "")
foreach(type html css js)
    tf_embed(arrays page_${type} ${CMAKE_CURRENT_LIST_DIR}/page/status.${type})
endforeach()
file(GENERATE OUTPUT ${PROJECT_BINARY_DIR}/generated/node/admin/page_text.h CONTENT "${arrays}")
