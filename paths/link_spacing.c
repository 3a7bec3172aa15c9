/* Keeps the probes of a new or dead route from filling a slow path (PROTOCOL.md, "Route health"). Such a route has no
 * estimate of its rate, so the time that a padded packet occupies the path is derived from round trips. */
#include "paths/link_private.h"

#define LONG_TRIP (1 * TF_SECOND)   /* the fixed timers allow for this */
#define SLOW_CROSSING (400 * TF_MS) /* of a padded packet, at 24 kbit/s */
#define SMALL_TRIPS 8u              /* a padded packet has the bytes of this many small probes with their answers */
#define SPACINGS_MAX 80u            /* padded probes get a quarter of the twentieth that probes may take */

/* A handshake may also be slow because of a loss or a busy peer. Quick small probes then disprove a low rate. */
static tf_time crossing_of(const tf_link *link, tf_route route, tf_time *small)
{
    const tf_link_rtt *rtt = &link->routes[link->routes[route].rtt.measured ? route : TF_ROUTE_STREAM].rtt;
    tf_time large = link->routes[route].large_rtt;
    *small = rtt->measured ? rtt->least : large;
    const tf_link_rtt *stream = &link->routes[TF_ROUTE_STREAM].rtt;
    if (link->stream.shares_until != 0 && stream->measured) { /* the first sample of datagrams is a padded challenge */
        *small = tf_time_min(*small, stream->least);
    }
    return tf_time_min(large - tf_time_min(large, *small), SMALL_TRIPS * *small);
}

tf_time tf_link_spacing(const tf_link *link, tf_route route)
{
    tf_time small = 0;
    tf_time crossing = crossing_of(link, route, &small);
    if (small <= LONG_TRIP && crossing <= SLOW_CROSSING) {
        return 0;
    }
    return tf_time_min(tf_time_max(small, crossing), TF_LINK_RTT_MAX);
}

/* The usual first window would take such a path ten seconds. This one doubles in each round trip if the path is wider
 * than it seemed. */
size_t tf_link_spacing_window(const tf_link *link, tf_route route)
{
    const tf_route_flight *flight = &link->routes[route].flight;
    tf_time small = 0;
    if (crossing_of(link, route, &small) <= SLOW_CROSSING) {
        return SIZE_MAX;
    }
    return (size_t)tf_time_min(TF_PIECE_MIN + 2 * flight->rate * tf_time_max(small, flight->base) / TF_SECOND,
                               SIZE_MAX);
}

/* One handshake that met an outage must not make a known path look slow. */
void tf_link_spacing_greeted(tf_link_route *route, tf_time rtt)
{
    tf_time most = route->large_rtt != 0 ? route->large_rtt * 3 / 2 : TF_NEVER;
    route->large_rtt = tf_time_min(rtt, most);
}

/* The first repeats come sooner, since one loss must not cost minutes. */
void tf_link_spacing_padded(tf_link *link, tf_link_generation *generation)
{
    tf_link_datagram *d = &link->datagram;
    d->pad_spacings = (unsigned)tf_time_min(2 * d->pad_spacings + 2, SPACINGS_MAX);
    generation->padded_at = link->bond->now;
}

/* If the path drops all padded packets, the dialler keeps changing its port. */
void tf_link_spacing_moved(tf_link *link)
{
    for (size_t i = 0; link->datagram.pad_spacings < SPACINGS_MAX && i < TF_LINK_GENERATIONS; i++) {
        link->datagram.generations[i].padded_at = 0;
    }
}

bool tf_link_spacing_defers_padding(const tf_link *link, const tf_link_generation *generation)
{
    const tf_link_datagram *d = &link->datagram;
    tf_time spacing = tf_link_spacing(link, TF_ROUTE_DATAGRAM);
    if (spacing == 0 || generation == NULL || tf_link_route_is_live(&link->routes[TF_ROUTE_DATAGRAM])) {
        return false;
    }
    bool lacks_address = !d->move.answered && (d->move.testing || link->bond->now < d->move.late_until);
    return lacks_address ||
           (generation->padded_at != 0 && link->bond->now < generation->padded_at + d->pad_spacings * spacing);
}
