import java.io.IOException;
import java.util.Arrays;
import java.util.Set;
import java.util.stream.Collectors;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPool;
import redis.clients.jedis.JedisPoolConfig;

/** Uses all nodes of a cluster. Arguments: the password and the ports of the nodes. Prints "OK" and a value. */
public class JedisProgram {
    private static final int KEYS = 200;
    private static final int CONNECTION_TIMEOUT_MS = 6000;
    private static final int REPLY_TIMEOUT_MS = 5000;
    private static final int ATTEMPTS = 10;

    public static void main(String[] args) throws IOException {
        Set<HostAndPort> nodes = Arrays.stream(args).skip(1)
                .map(port -> new HostAndPort("127.0.0.1", Integer.parseInt(port)))
                .collect(Collectors.toSet());
        JedisPoolConfig pool = new JedisPoolConfig();
        pool.setMaxTotal(20);
        pool.setMaxIdle(10);
        pool.setMinIdle(5);
        try (JedisCluster cluster = new JedisCluster(
                nodes, CONNECTION_TIMEOUT_MS, REPLY_TIMEOUT_MS, ATTEMPTS, args[0], pool)) {
            System.out.println(cluster.set("cluster", "works"));
            useAllNodes(cluster);
            System.out.println(cluster.get("cluster"));
        }
    }

    private static void useAllNodes(JedisCluster cluster) {
        for (int number = 0; number < KEYS; number++) {
            cluster.setex("key:" + number, 100, "" + number);
        }
        for (int number = 0; number < KEYS; number++) {
            expect("" + number, cluster.get("key:" + number));
        }
        expect("OK", cluster.mset("{user:1}:name", "Ada", "{user:1}:age", "36"));
        expect("[Ada, 36]", cluster.mget("{user:1}:name", "{user:1}:age"));
        expect(3, cluster.rpush("list", "a", "b", "c"));
        expect("[a, b, c]", cluster.lrange("list", 0, -1));
        expect(3, cluster.getClusterNodes().values().stream().filter(JedisProgram::isPrimary).count());
    }

    private static boolean isPrimary(JedisPool pool) {
        try (Jedis node = pool.getResource()) {
            return node.info("replication").contains("role:master");
        }
    }

    private static void expect(Object wanted, Object got) {
        if (!String.valueOf(wanted).equals(String.valueOf(got))) {
            throw new AssertionError(got + " instead of " + wanted);
        }
    }
}
