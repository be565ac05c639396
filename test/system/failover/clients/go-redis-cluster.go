package main

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const script = "return redis.call('incr', KEYS[1])"

var ctx, key = context.Background(), os.Getenv("KEY")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(actual any, expected string) {
	if fmt.Sprint(actual) != expected {
		panic(fmt.Sprintf("expected %s, got %v", expected, actual))
	}
}

func increment(pipeline redis.Pipeliner, one, other string) []int64 {
	first, second := pipeline.Incr(ctx, one), pipeline.Incr(ctx, other)
	must(pipeline.Exec(ctx))
	return []int64{first.Val(), second.Val()}
}

func tour(client *redis.ClusterClient) {
	counters := []string{"{b}" + key + ":counter", "{a}" + key + ":counter"}
	for _, counter := range counters {
		keys, stream := []string{counter}, counter+":stream"
		expect(must(client.Eval(ctx, script, keys).Result()), "1")
		expect(must(client.EvalSha(ctx, must(client.ScriptLoad(ctx, script).Result()), keys).Result()), "2")
		expect(increment(client.TxPipeline(), counter, counter), "[3 4]")
		id := must(client.XAdd(ctx, &redis.XAddArgs{Stream: stream, Values: []string{"field", "value"}}).Result())
		expect(must(client.XReadStreams(ctx, stream, "0").Result())[0].Messages[0].ID, id)
		subscriber := client.SSubscribe(ctx, counter)
		must(subscriber.Receive(ctx))
		must(client.SPublish(ctx, counter, "hello").Result())
		expect(must(subscriber.ReceiveMessage(ctx)).Payload, "hello")
		subscriber.Close()
	}
	expect(increment(client.Pipeline(), counters[0], counters[1]), "[5 5]")
	var found atomic.Int32
	err := client.ForEachMaster(ctx, func(ctx context.Context, shard *redis.Client) error {
		keys := shard.Scan(ctx, 0, "{?}"+key+":counter", 0).Iterator()
		for keys.Next(ctx) {
			found.Add(1)
		}
		return keys.Err()
	})
	expect(must(found.Load(), err), "2")
}

func main() {
	password := os.Getenv("PASSWORD")
	// The recipe goes here.
	if os.Getenv("ROLE") == "writer" {
		tour(client)
	}
	fmt.Println("version", redis.Version())
	for id := 1; ; id++ {
		if err := client.RPush(ctx, key, id).Err(); err != nil {
			fmt.Println("failed", id, err)
		} else {
			fmt.Println("added", id)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
