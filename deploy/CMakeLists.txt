# What is installed beside the program.
install(FILES man/twofold.1 man/twofold-lab.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES prometheus/alerts.yml DESTINATION ${CMAKE_INSTALL_DOCDIR}/prometheus)
install(FILES relay.conf.example DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs examples DESTINATION ${CMAKE_INSTALL_DOCDIR} USE_SOURCE_PERMISSIONS)

if(NOT CMAKE_CROSSCOMPILING) # the program generates its completion scripts
    set(shells bash zsh fish)
    set(scripts twofold.bash _twofold twofold.fish)
    set(folders bash-completion/completions zsh/site-functions fish/vendor_completions.d)
    foreach(shell script folder IN ZIP_LISTS shells scripts folders)
        add_custom_command(OUTPUT ${script} COMMAND twofold completion ${shell} > ${script} DEPENDS twofold)
        install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${script} DESTINATION ${CMAKE_INSTALL_DATADIR}/${folder})
    endforeach()
    add_custom_target(completions ALL DEPENDS ${scripts})
endif()

if(TF_TESTS) # compile the examples with the project's warnings, too
    foreach(name embedded pipeline pubsub talk)
        tf_program(example_${name} SOURCES examples/${name}.c LINK twofold::twofold)
    endforeach()
endif()
