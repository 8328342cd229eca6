package service;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import io.lettuce.core.api.sync.RedisCommands;
import java.io.File;

/** Logs in over TLS with Lettuce. Arguments: port, authority, certificate, key. */
public class Encrypted {
    public static void main(String[] arguments) {
        RedisURI address = RedisURI.builder()
            .withHost("localhost")
            .withPort(Integer.parseInt(arguments[0]))
            .withAuthentication("app", "secret".toCharArray())
            .withSsl(true)
            .build();
        SslOptions encryption = SslOptions.builder()
            .jdkSslProvider()
            .trustManager(new File(arguments[1]))
            .keyManager(new File(arguments[2]), new File(arguments[3]), new char[0])
            .build();
        RedisClient client = RedisClient.create(address);
        client.setOptions(ClientOptions.builder().sslOptions(encryption).build());
        RedisCommands<String, String> commands = client.connect().sync();
        commands.set("language", "java");
        System.out.println(commands.get("language") + " " + commands.aclWhoami());
        client.shutdown();
    }
}
