// An application with go-redis v9. Arguments: the port of a server with no keys, and the parts to run.
// Every part that succeeds prints its name. The first failure ends the program.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// The limit for everything that waits.
const deadline = 20 * time.Second

// Takes a token from a bucket that starts full. Returns the rest, or -1 when the bucket is empty.
var takeToken = redis.NewScript(`
local rest = tonumber(redis.call('GET', KEYS[1]) or ARGV[1])
if rest == 0 then
  return -1
end
redis.call('SET', KEYS[1], rest - 1, 'PX', ARGV[2])
return rest - 1`)

// Releases a lock only for its owner.
var unlock = redis.NewScript(`
if redis.call('GET', KEYS[1]) == ARGV[1] then
  return redis.call('DEL', KEYS[1])
end
return 0`)

var parts = map[string]func(context.Context, *redis.Client){
	"script":      script,
	"lock":        lock,
	"queue":       queue,
	"scan":        scan,
	"publish":     publish,
	"transaction": transaction,
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 4*deadline)
	defer cancel()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1]})
	defer client.Close()
	for _, name := range os.Args[2:] {
		parts[name](ctx, client)
		fmt.Println(name)
	}
}

// Run sends EVALSHA, and EVAL after the error NOSCRIPT.
func script(ctx context.Context, client *redis.Client) {
	known, err := takeToken.Exists(ctx, client).Result()
	expect(known, err, []bool{false})
	for _, rest := range []int{2, 1, 0, -1, -1} {
		reply, err := takeToken.Run(ctx, client, []string{"bucket"}, 3, 60_000).Int()
		expect(reply, err, rest)
	}
	known, err = takeToken.Exists(ctx, client).Result()
	expect(known, err, []bool{true})
}

// A lock by SET NX with a time limit. Goroutines that hold it change a value one after another.
func lock(ctx context.Context, client *redis.Client) {
	together(20, func(worker int) {
		token := fmt.Sprint("worker ", worker)
		until(func() bool {
			isMine, err := client.SetNX(ctx, "lock", token, deadline).Result()
			must(err)
			return isMine
		})
		value, err := client.Get(ctx, "counter").Int()
		if err != redis.Nil {
			must(err)
		}
		released, err := unlock.Run(ctx, client, []string{"lock"}, "another owner").Int()
		expect(released, err, 0)
		must(client.Set(ctx, "counter", value+1, 0).Err())
		released, err = unlock.Run(ctx, client, []string{"lock"}, token).Int()
		expect(released, err, 1)
	})
	counter, err := client.Get(ctx, "counter").Int()
	expect(counter, err, 20)
}

// A sorted set as queue with priorities. Workers wait for jobs and send the results through a list.
func queue(ctx context.Context, client *redis.Client) {
	const workers, jobs = 3, 200
	together(workers+1, func(worker int) {
		if worker == workers {
			for job := 0; job < jobs; job++ {
				must(client.ZAdd(ctx, "jobs", redis.Z{Score: float64(job % 5), Member: job}).Err())
			}
			for end := 1; end <= workers; end++ {
				must(client.ZAdd(ctx, "jobs", redis.Z{Score: 100, Member: -end}).Err())
			}
			return
		}
		for {
			job, err := client.BZPopMin(ctx, deadline, "jobs").Result()
			must(err)
			if job.Score == 100 {
				return
			}
			must(client.RPush(ctx, "results", job.Member).Err())
		}
	})
	results := map[string]bool{}
	for count := 0; count < jobs; count++ {
		result, err := client.BLPop(ctx, deadline, "results").Result()
		must(err)
		results[result[1]] = true
	}
	expect(len(results), nil, jobs)
	left, err := client.Exists(ctx, "jobs", "results").Result()
	expect(left, err, int64(0))
}

// An iterator over SCAN finds every key of a pattern.
func scan(ctx context.Context, client *redis.Client) {
	pipe := client.Pipeline()
	for number := 0; number < 2000; number++ {
		pipe.Set(ctx, fmt.Sprint("cache:", number), number, time.Hour)
		pipe.Set(ctx, fmt.Sprint("other:", number), number, 0)
	}
	_, err := pipe.Exec(ctx)
	must(err)
	found := map[string]bool{}
	keys := client.Scan(ctx, 0, "cache:*", 50).Iterator()
	for keys.Next(ctx) {
		found[keys.Val()] = true
	}
	expect(len(found), keys.Err(), 2000)
}

// Subscribers receive the messages of a channel and of a pattern.
func publish(ctx context.Context, client *redis.Client) {
	prices := client.Subscribe(ctx, "prices")
	defer prices.Close()
	all := client.PSubscribe(ctx, "pri*")
	defer all.Close()
	for _, subscriber := range []*redis.PubSub{prices, all} {
		_, err := subscriber.Receive(ctx)
		must(err)
	}
	for price := 0; price < 100; price++ {
		receivers, err := client.Publish(ctx, "prices", price).Result()
		expect(receivers, err, int64(2))
	}
	for _, subscriber := range []*redis.PubSub{prices, all} {
		for price := 0; price < 100; price++ {
			message, err := subscriber.ReceiveMessage(ctx)
			must(err)
			expect(message.Payload, nil, fmt.Sprint(price))
		}
	}
}

// Goroutines change two keys together. WATCH makes those repeat that were too slow.
func transaction(ctx context.Context, client *redis.Client) {
	together(5, func(int) {
		change := func(tx *redis.Tx) error {
			value, err := tx.Get(ctx, "value").Int()
			if err != nil && err != redis.Nil {
				return err
			}
			_, err = tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
				pipe.Set(ctx, "value", value+1, 0)
				pipe.RPush(ctx, "history", value+1)
				return nil
			})
			return err
		}
		until(func() bool {
			err := client.Watch(ctx, change, "value")
			if !errors.Is(err, redis.TxFailedErr) {
				must(err)
			}
			return err == nil
		})
	})
	history, err := client.LRange(ctx, "history", 0, -1).Result()
	expect(history, err, []string{"1", "2", "3", "4", "5"})
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(got any, err error, wanted any) {
	must(err)
	if !reflect.DeepEqual(got, wanted) {
		panic(fmt.Sprintf("%v instead of %v", got, wanted))
	}
}

// Waits until a condition is true.
func until(condition func() bool) {
	for end := time.Now().Add(deadline); !condition(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			panic("the condition did not become true")
		}
	}
}

// Runs a function in several goroutines, and waits for all of them.
func together(count int, run func(worker int)) {
	var group sync.WaitGroup
	for worker := 0; worker < count; worker++ {
		group.Add(1)
		go func(worker int) {
			defer group.Done()
			run(worker)
		}(worker)
	}
	group.Wait()
}
