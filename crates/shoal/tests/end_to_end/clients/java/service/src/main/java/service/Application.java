package service;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** A service that keeps values in a cluster. The arguments set `nodes`, `password` and `server.port`. */
@SpringBootApplication
@RestController
public class Application {
    private final StringRedisTemplate redis;

    public Application(StringRedisTemplate redis) {
        this.redis = redis;
    }

    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    /** Saves a value and returns what the cluster then has. */
    @PostMapping("/values")
    public String save(@RequestParam String key, @RequestParam String value) {
        redis.opsForValue().set(key, value);
        return redis.opsForValue().get(key);
    }
}
