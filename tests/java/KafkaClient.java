import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;

/** A client of Kafka's brokers, and a client of their znodes that has no identity. */
public class KafkaClient {
    private final Map<String, Object> settings;
    private final ZooKeeper znodes;

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(KafkaClient.class, args[0]);
    }

    public KafkaClient(String brokers, String zookeeper) throws Exception {
        settings = Map.of("bootstrap.servers", brokers);
        znodes = new ZooKeeper(zookeeper, 60_000, event -> {});
    }

    public void createTopic(String topic, String replicas) throws Exception {
        try (var admin = Admin.create(settings)) {
            admin.createTopics(List.of(new NewTopic(topic, 1, Short.parseShort(replicas)))).all().get();
        }
    }

    public void produce(String topic, String message) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, message)).get();
        }
    }

    /** Returns all messages of a topic. */
    public String consume(String topic) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            List<String> messages = new ArrayList<>();
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> messages.add(record.value()));
            }
            return String.join(" ", messages);
        }
    }

    public String read(String path) throws Exception {
        return new String(znodes.getData(path, false, null));
    }

    public String schemes(String path) throws Exception {
        return String.join(" ", znodes.getACL(path, null).stream().map(acl -> acl.getId().getScheme()).sorted().toList());
    }

    public boolean mayWrite(String path) throws Exception {
        byte[] data = znodes.getData(path, false, null);
        try {
            znodes.setData(path, data, -1);
            return true;
        } catch (KeeperException.NoAuthException refusal) {
            return false;
        }
    }
}
