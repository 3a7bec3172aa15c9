"""JSON readings of a vehicle, for the tests and the benchmark of compression."""
import json
import random


def readings(count, seed=1):
    """Lines of 100 to 300 bytes, without their newline. The same seed gives the same lines."""
    rng = random.Random(seed)
    now, lat, lon, speed, odometer = 1766770000000, 48.137, 11.575, 50.0, 182000.0
    lines = []
    for number in range(count):
        now += rng.randint(980, 1020)
        lat += rng.gauss(0.00005, 0.0001)
        lon += rng.gauss(0.00005, 0.0001)
        speed = max(0.0, speed + rng.gauss(0, 3))
        odometer += speed / 3600
        reading = {"ts": now, "vehicle": "truck-0417", "seq": number, "lat": round(lat, 6), "lon": round(lon, 6),
                   "speed": round(speed, 1), "heading": rng.randrange(360)}
        if rng.random() < 0.8:
            reading.update(alt=round(rng.gauss(520, 4), 1), rpm=int(rng.gauss(1700, 250)),
                           coolant_c=round(rng.gauss(88, 1.5), 1), battery_v=round(rng.gauss(27.6, 0.3), 2))
        if rng.random() < 0.4:
            reading.update(accel=[round(rng.gauss(mean, 0.4), 3) for mean in (0, 0, 9.81)],
                           odometer_km=round(odometer, 2), state=rng.choice(("driving", "coasting", "braking")))
        lines.append(json.dumps(reading, separators=(",", ":")).encode())
    return lines
