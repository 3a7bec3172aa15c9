tf_library(tf_bridging SOURCES bridging/front.c LINK tf_app)
list(APPEND tf_fronts tf_bridging)
