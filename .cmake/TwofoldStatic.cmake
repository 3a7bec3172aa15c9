# TF_STATIC: the programs link everything statically, and the shared library everything but the C library.
# The sysroot of deploy/build-release has no other shared libraries. node/sys/bundled.c explains each replaced symbol.
tf_library(tf_bundled SOURCES node/sys/bundled.c LINK PkgConfig::OPENSSL)
set(replaced X509_get_default_cert_file)
if(CMAKE_SIZEOF_VOID_P EQUAL 4)
    list(APPEND replaced stat64 lstat64 fstat64 fstatat64)
endif()
list(TRANSFORM replaced PREPEND LINKER:--wrap=)
foreach(target twofold twofold-lab twofold_shared)
    target_sources(${target} PRIVATE $<TARGET_OBJECTS:tf_bundled>)
    add_dependencies(${target} tf_bundled)
    target_link_options(${target} PRIVATE ${replaced})
    # A 64-bit ARM kernel may have pages of up to 64 KiB (a Raspberry Pi 5: 16 KiB). The linker for armhf assumes 4 KiB.
    target_link_options(${target} PRIVATE LINKER:-z,max-page-size=65536)
endforeach()
target_link_libraries(PkgConfig::SQLITE INTERFACE m)
if("z" IN_LIST OPENSSL_STATIC_LIBRARIES) # Debian 13 builds OpenSSL with compression
    target_link_libraries(PkgConfig::OPENSSL INTERFACE z zstd)
endif()

# The bundled libraries export nothing, so a process can also load other copies of them.
target_link_options(twofold_shared PRIVATE LINKER:--exclude-libs,ALL,--no-undefined
                                           LINKER:--wrap=arc4random,--wrap=arc4random_buf,--wrap=stderr)

set(static -static-pie)
if(CMAKE_SIZEOF_VOID_P EQUAL 4) # Debian 12 has no start file for a static PIE on armhf
    set(static -static)
endif()
foreach(program twofold twofold-lab)
    target_sources(${program} PRIVATE ${PROJECT_SOURCE_DIR}/node/sys/bundled_accounts.c)
    target_link_options(${program} PRIVATE LINKER:--defsym=__real_stderr=stderr ${static} LINKER:--gc-sections)
endforeach()
