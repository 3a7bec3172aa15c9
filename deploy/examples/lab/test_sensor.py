"""An MQTT client behind the faults of the route `stream`."""
# mypy: ignore-errors
import paho.mqtt.client as mqtt


def test_reading_waits_for_the_end_of_an_outage(lab):
    sensor = mqtt.Client()
    sensor.username_pw_set("sensor", lab.token("sensor"))
    sensor.connect(lab.mqtt.host, lab.mqtt.port)
    sensor.loop_start()
    sensor.publish("room/heat", "20", qos=1).wait_for_publish()
    lab.now("stream blackhole")
    reading = sensor.publish("room/heat", "21", qos=1)
    reading.wait_for_publish(0.5)
    assert not reading.is_published()
    lab.heal()
    reading.wait_for_publish()
    sensor.disconnect()
