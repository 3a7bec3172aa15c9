tf_program(sim_group SOURCES audit.c group.c sim_group.c writer.c LINK tf_sim_machines)
set_target_properties(sim_group PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/..)
tf_test(sim_group sim 600 --seeds 1..4)
tf_long_sim_case(sim_group_many_seeds sim_group --seeds 1..300)
