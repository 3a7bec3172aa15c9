# What is installed beside the program.
install(FILES man/twofold.1 man/twofold-lab.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES relay.conf.example DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs examples DESTINATION ${CMAKE_INSTALL_DOCDIR} USE_SOURCE_PERMISSIONS)

if(TF_TESTS) # compile the examples with the project's warnings, too
    foreach(name embedded pipeline pubsub talk)
        tf_program(example_${name} SOURCES examples/${name}.c LINK twofold::twofold)
    endforeach()
endif()
