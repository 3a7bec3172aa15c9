# Simulations of pure cores: everything from one seed, each seed run twice (README.md).
# They run threads as coroutines, which musl does not provide.
check_function_exists(makecontext TF_HAS_MAKECONTEXT)
if(NOT TF_HAS_MAKECONTEXT)
    tf_skipped_test(simulations sim "the C library has no makecontext")
    return()
endif()

# tf_sim_case(<name> <program> <argument>...): runs a program with other arguments.
function(tf_sim_case name program)
    add_test(NAME ${name} COMMAND ${program} ${ARGN})
    set_tests_properties(${name} PROPERTIES LABELS sim TIMEOUT 600)
endfunction()

# The same for a case that is too slow for a quick build or for sanitizers. `tests/run all` runs it in a release build.
function(tf_long_sim_case name)
    tf_sim_case(${name} ${ARGN})
    set_tests_properties(${name} PROPERTIES TIMEOUT 1800)
    if(quick OR TF_SANITIZE)
        set_tests_properties(${name} PROPERTIES LABELS long)
    endif()
endfunction()

# tf_seeds(<last seed of a quick run> [<last seed otherwise>]) sets `seeds`. Without the second, the program decides.
function(tf_seeds few)
    if(quick)
        set(seeds --seeds 1..${few} PARENT_SCOPE)
    elseif(ARGN)
        set(seeds --seeds 1..${ARGN} PARENT_SCOPE)
    else()
        set(seeds "" PARENT_SCOPE)
    endif()
endfunction()

# Threads as coroutines: who links it has these in place of the C library's (threads.h).
tf_library(tf_sim_threads SOURCES nodes/threads.c nodes/threads_calls.c LINK tf_sim_support)
foreach(call pthread_create pthread_join pthread_mutex_init pthread_mutex_destroy pthread_mutex_lock pthread_mutex_unlock
             pthread_cond_init pthread_cond_destroy pthread_cond_wait pthread_cond_timedwait pthread_cond_signal
             pthread_cond_broadcast sched_yield nanosleep clock_gettime)
    target_link_options(tf_sim_threads PUBLIC LINKER:--wrap=${call})
endforeach()
# Check comes later on the command line, and may be the only caller.
target_link_options(tf_sim_threads PUBLIC LINKER:--undefined=__wrap_clock_gettime)
# The lab's simulator, plus the disk store on a faulty disk.
tf_library(tf_sim_nodes SOURCES nodes/disk_files.c nodes/disk_real.c LINK tf_sim_cluster tf_sim_threads tf_lossy_files)
tf_library(tf_sim_refs
    SOURCES
        refs/app.c
        refs/app_hear.c
        refs/ending.c
        refs/monitor.c
        refs/observer.c
        refs/program.c
        refs/recount.c
        refs/say.c
        refs/shape.c
        refs/slow_link.c
        refs/world.c
    LINK
        tf_support
        tf_router
)
tf_program(sim_refs SOURCES refs/sim_refs.c refs/one_way.c refs/runner.c LINK tf_sim_refs)
tf_seeds(300)
tf_test(sim_refs sim 600 ${seeds})
# The order of messages on graphs with rings, and one-way traffic.
tf_seeds(200 3000)
tf_sim_case(sim_refs_order sim_refs --shape graph --order ${seeds})
tf_sim_case(sim_refs_one_way sim_refs --one-way)
tf_sim_case(sim_refs_circular_error_crosses_drop sim_refs --shape star --seed 222000433 --steps 300)
tf_program(sim_link SOURCES sim_link.c traffic.c faults.c redial.c ends.c LINK tf_sim_net tf_support tf_paths)
tf_seeds(20)
tf_test(sim_link sim 600 ${seeds})
tf_sim_case(sim_link_gives_memory_back_after_an_outage sim_link --seeds 255715939..255715939)
tf_program(sim_link_cases SOURCES sim_link_cases.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_cases sim 600)
tf_program(sim_link_costs SOURCES sim_link_costs.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_costs sim 600)
tf_program(sim_link_bytes SOURCES sim_link_bytes.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_bytes sim 600)
tf_program(sim_link_repair SOURCES sim_link_repair.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_repair sim 600)
tf_program(sim_link_mtu SOURCES sim_link_mtu.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_mtu sim 600)
tf_program(sim_link_flows SOURCES sim_link_flows.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
tf_test(sim_link_flows sim 600)
tf_program(sim_conn SOURCES sim_conn.c faults.c redial.c ends.c LINK tf_sim_net tf_sim_refs tf_support tf_paths)
tf_seeds(40)
tf_test(sim_conn sim 600 ${seeds})
tf_program(sim_link_redundancy SOURCES sim_link_redundancy.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths PkgConfig::CHECK)
# In this seed, eight packets in a row are lost by chance.
tf_test(sim_link_redundancy sim 600 --seeds 127798474..127798474)
tf_program(sim_latency SOURCES sim_latency.c traffic.c redial.c ends.c LINK tf_sim_net tf_support tf_paths)
if(TF_SANITIZE)
    tf_seeds(1 2)
else()
    tf_seeds(1 10)
endif()
tf_test(sim_latency sim 600 ${seeds})
tf_program(sim_link_day SOURCES sim_link_day.c traffic.c ends.c LINK tf_sim_net tf_support tf_paths)
tf_test(sim_link_day sim 600 --seeds 1..2)
tf_sim_case(sim_link_day_falls_silent_after_loss sim_link_day --seeds 101678820)
tf_program(sim_disk SOURCES nodes/sim_disk.c nodes/sim_disk_model.c LINK tf_sim_nodes PkgConfig::SQLITE)
tf_seeds(8)
tf_test(sim_disk sim 600 ${seeds})
tf_program(sim_cluster SOURCES nodes/sim_cluster.c nodes/sim_cluster_world.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_cluster sim 600)
tf_program(sim_pipes SOURCES nodes/sim_pipes.c LINK tf_sim_nodes)
tf_seeds(10 100)
tf_test(sim_pipes sim 600 ${seeds})
tf_program(sim_uplinks SOURCES nodes/sim_uplinks.c nodes/sim_cluster_world.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_uplinks sim 600)
tf_program(sim_slow_paths SOURCES nodes/sim_slow_paths.c nodes/sim_cluster_world.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_slow_paths sim 600)
tf_program(sim_small_messages SOURCES nodes/sim_small_messages.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_small_messages sim 600)
tf_program(sim_dials SOURCES nodes/sim_dials.c nodes/sim_cluster_world.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_dials sim 600)
tf_program(sim_without_tcp SOURCES nodes/sim_without_tcp.c nodes/sim_cluster_world.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_without_tcp sim 600)
tf_program(sim_cluster_net SOURCES nodes/sim_cluster_net.c LINK tf_sim_net PkgConfig::CHECK)
tf_test(sim_cluster_net sim 600)
tf_program(sim_mirror SOURCES nodes/sim_mirror.c LINK tf_sim_nodes)
tf_seeds(1 10)
tf_test(sim_mirror sim 600 ${seeds})
tf_program(sim_bridge SOURCES nodes/sim_bridge.c LINK tf_sim_nodes)
set(seeds --seeds 1..60)
if(quick) # one has wipes, and the other a shared store
    set(seeds --seeds 2..3)
endif()
tf_test(sim_bridge sim 600 ${seeds})
tf_sim_case(sim_bridge_searches_in_a_long_queue sim_bridge --seeds 72821556)
tf_program(sim_waiting SOURCES nodes/sim_waiting.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_waiting sim 600 --quick)
tf_sim_case(sim_waiting_all sim_waiting)
set_tests_properties(sim_waiting_all PROPERTIES LABELS long)
tf_program(sim_bridge_cases SOURCES nodes/sim_bridge_cases.c LINK tf_sim_nodes PkgConfig::CHECK)
tf_test(sim_bridge_cases sim 600)
add_subdirectory(fleet)
add_subdirectory(group)
tf_library(tf_sim_narrow
    SOURCES narrow/circuit.c narrow/duplicator.c narrow/timeline.c narrow/transfer.c narrow/uplinks.c narrow/world.c
    LINK tf_impair tf_sim_nodes
)
target_link_options(tf_sim_narrow PUBLIC LINKER:--wrap=tf_connection_hello)
tf_program(sim_scenario SOURCES narrow/sim_scenario.c LINK tf_sim_narrow)
# `tests/run all` runs these without sanitizers, which would take four times as long.
tf_sim_case(sim_scenarios python3 ${CMAKE_CURRENT_SOURCE_DIR}/narrow/scenarios.py $<TARGET_FILE:sim_scenario>)
set_tests_properties(sim_scenarios PROPERTIES LABELS scenarios TIMEOUT 1800)
# No other short test measures what takes a metered uplink.
tf_sim_case(sim_scenarios_metered python3 ${CMAKE_CURRENT_SOURCE_DIR}/narrow/scenarios.py $<TARGET_FILE:sim_scenario>
            flow-metered-gaps default-crawl default-crawling-download default-unmetered)
tf_sim_case(sim_scenarios_uplinks python3 ${CMAKE_CURRENT_SOURCE_DIR}/narrow/scenarios.py $<TARGET_FILE:sim_scenario>
            copy-direct copy-last-down group-backlog flow-bond-uneven)
tf_program(sim_narrow SOURCES narrow/cases.c narrow/sim_narrow.c LINK tf_sim_narrow)
tf_test(sim_narrow sim 600)
foreach(control cubic bbr)
    tf_long_sim_case(sim_narrow_${control} sim_narrow --misses --delivery ${control} ^50M)
    tf_long_sim_case(sim_narrow_${control}_fast sim_narrow --misses --delivery ${control} 50M)
endforeach()
tf_long_sim_case(sim_narrow_targets sim_narrow --misses matrix deep cubic ^256k ^forward)
tf_long_sim_case(sim_narrow_rates sim_narrow --misses lte,3g,leo,policer,policer-udp,neighbor)
tf_long_sim_case(sim_narrow_cost sim_narrow --misses cost,bond,bond-cut-first,bond-cut-second deep cubic)
tf_long_sim_case(sim_narrow_changes sim_narrow --misses flow,fast-dies,outage,equal,slow-and-fast cubic)
tf_program(sim_throttle SOURCES narrow/sim_throttle.c LINK tf_sim_narrow)
tf_test(sim_throttle sim 600)
foreach(setup one released two bond)
    tf_long_sim_case(sim_throttle_${setup} sim_throttle ${setup} 1 20)
endforeach()
tf_long_sim_case(sim_throttle_uneven sim_throttle uneven 2 4)
tf_program(sim_two_uplinks SOURCES narrow/sim_two_uplinks.c LINK tf_sim_narrow)
tf_test(sim_two_uplinks sim 600)
tf_long_sim_case(sim_two_uplinks_cut sim_two_uplinks cut 1 16)
tf_program(sim_narrow_loss SOURCES narrow/sim_narrow_loss.c LINK tf_sim_narrow)
tf_test(sim_narrow_loss sim 600)
tf_program(sim_bottleneck SOURCES narrow/sim_bottleneck.c LINK tf_sim_net PkgConfig::CHECK)
tf_test(sim_bottleneck sim 600)
# The test's own allocation failures are limited to the circuit core (mesh.c).
tf_library(tf_sim_mesh SOURCES mesh.c mesh/shape.c LINK tf_sim_nodes)
target_link_options(tf_sim_mesh PUBLIC LINKER:--wrap=tf_circuits_run)
foreach(program sim_mesh sim_mesh_cases sim_mesh_flood sim_mesh_slots)
    tf_program(${program} SOURCES mesh/${program}.c LINK tf_sim_mesh PkgConfig::CHECK)
    set(seeds "")
    if(program STREQUAL sim_mesh)
        tf_seeds(8)
    endif()
    tf_test(${program} sim 600 ${seeds})
endforeach()
tf_sim_case(sim_mesh_frees_circuits_of_a_dead_link sim_mesh --seeds 21)
tf_program(sim_mesh_calls SOURCES mesh/sim_mesh_calls.c callers.c LINK tf_sim_mesh)
tf_seeds(1)
tf_test(sim_mesh_calls sim 600 ${seeds})
tf_program(sim_nodes
    SOURCES
        callers.c
        nodes/checks.c
        nodes/ledger.c
        nodes/objects.c
        nodes/plan.c
        nodes/publisher.c
        nodes/runner.c
        nodes/sim_nodes.c
        nodes/subscriber.c
        nodes/world.c
        nodes/world_cast.c
        nodes/world_steps.c
    LINK
        tf_sim_nodes
)
# Many where they are cheap.
if(TF_SANITIZE)
    tf_seeds(10 250)
else()
    tf_seeds(10 4000)
endif()
tf_test(sim_nodes sim 1800 ${seeds} --jobs 2)
set_tests_properties(sim_nodes PROPERTIES PROCESSORS 2)
tf_sim_case(sim_nodes_no_echo_after_the_clock_steps_back sim_nodes --seed 53708629)
# Those that take long come first, so that no processor waits for the last one.
set_tests_properties(sim_disk sim_link_redundancy sim_refs_order sim_latency sim_cluster sim_uplinks sim_link_cases
                     PROPERTIES COST 10)
