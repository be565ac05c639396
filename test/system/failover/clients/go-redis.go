package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	password := os.Getenv("PASSWORD")
	// The recipe goes here.
	fmt.Println("version", redis.Version())
	for id := 1; ; id++ {
		if err := client.RPush(context.Background(), os.Getenv("KEY"), id).Err(); err != nil {
			fmt.Println("failed", id, err)
		} else {
			fmt.Println("added", id)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
