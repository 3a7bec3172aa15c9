tf_library(tf_enrollment
    SOURCES
        enrollment/changes.c
        enrollment/enrollment.c
        enrollment/listing.c
        enrollment/report.c
    LINK
        tf_app
)
list(APPEND tf_fronts tf_enrollment)
