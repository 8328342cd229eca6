// Writes to the primary that the Sentinels name, before and after a failover. The arguments are the ports of the Sentinels.
package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

func main() {
	addresses := []string{}
	for _, port := range os.Args[1:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses})
	defer client.Close()
	port := func() string {
		found := regexp.MustCompile(`tcp_port:(\d+)`).FindStringSubmatch(client.Info(ctx, "server").Val())
		if found == nil {
			return ""
		}
		return found[1]
	}
	if err := client.Set(ctx, "before", 1, 0).Err(); err != nil {
		panic(err)
	}
	first := port()
	fmt.Println("before", first)
	for attempt := 0; attempt < 600; attempt++ {
		time.Sleep(100 * time.Millisecond)
		if client.Set(ctx, "after", 1, 0).Err() == nil && port() != first && port() != "" {
			fmt.Println("after", port())
			return
		}
	}
}
