/* Selects TCP's congestion control for one link of the namespaces mode.
 *
 * The simulator models CUBIC, but a new namespace inherits the host's default, which may be BBR. On a varying link the two
 * give very different delays. */
#ifndef TF_LAB_LAB_CUBIC_H
#define TF_LAB_LAB_CUBIC_H

/* New connections over a point-to-point device use CUBIC, until the device goes down. Call in the device's namespace,
 * right after it came up. Returns 0 or an errno value. */
int tf_lab_use_cubic(const char *device);

#endif
