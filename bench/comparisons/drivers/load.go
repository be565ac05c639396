// Single requests at a rate: on epaxos over HTTP/1.1, on a Redis port, or on etcd by its own client. It is compiled
// because at low rates JavaScript is cold, and doubles what it measures. It prints the latencies in ms as a JSON array.
//
//	load -system epaxos -at HOST:PORT,HOST:PORT -connections 3 -gap 200 -seconds 10
//	load -system etcd   -at HOST:PORT,HOST:PORT -connections 64 -rate 3000 -seconds 10
//
// With -gap each connection waits for its response, and then pauses. With -rate writes are sent at random times in an
// open loop; waiting for a free connection counts as latency. With neither, each connection writes in a closed loop.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

// A connection to one server: sends a request, and returns when it has its response.
type connection func(key string) error

var value string

var reads = flag.Int("reads", 0, "the percentage of requests that are reads; not over HTTP")
var local = flag.Bool("local", false, "read the state of one member, instead of linearizably")
var locks = flag.Int("locks", 0, "1 to take and release one lock instead of writing; only on etcd")

func isRead() bool {
	return rand.Intn(100) < *reads
}

func connectToRedis(at string) (connection, error) {
	socket, err := net.Dial("tcp", at)
	if err != nil {
		return nil, err
	}
	reader := bufio.NewReader(socket)
	if *local {
		io.WriteString(socket, "READONLY\r\n")
		if line, _ := reader.ReadString('\n'); line != "+OK\r\n" {
			return nil, fmt.Errorf("reply %q", line)
		}
	}
	return func(key string) error {
		request := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
		if isRead() {
			request = fmt.Sprintf("*2\r\n$3\r\nGET\r\n$%d\r\n%s\r\n", len(key), key)
		}
		if _, err := io.WriteString(socket, request); err != nil {
			return err
		}
		line, err := reader.ReadString('\n')
		if strings.HasPrefix(line, "-") {
			return fmt.Errorf("reply %s", line)
		}
		if strings.HasPrefix(line, "$") && line != "$-1\r\n" {
			_, err = reader.ReadString('\n')
		}
		return err
	}, nil
}

func connectToEpaxos(at string) (connection, error) {
	socket, err := net.Dial("tcp", at)
	if err != nil {
		return nil, err
	}
	reader := bufio.NewReader(socket)
	return func(key string) error {
		head := "PUT /kv/%s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s"
		if _, err := fmt.Fprintf(socket, head, key, len(value), value); err != nil {
			return err
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusNoContent {
			return fmt.Errorf("status %d", response.StatusCode)
		}
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}, nil
}

func connectToEtcd(at string) (connection, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{at}, DialTimeout: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	if *locks == 1 {
		session, err := concurrency.NewSession(client)
		if err != nil {
			return nil, err
		}
		mutex := concurrency.NewMutex(session, "contended")
		return func(string) error {
			if err := mutex.Lock(context.Background()); err != nil {
				return err
			}
			return mutex.Unlock(context.Background())
		}, nil
	}
	var options []clientv3.OpOption
	if *local {
		options = append(options, clientv3.WithSerializable())
	}
	return func(key string) error {
		if isRead() {
			_, err := client.Get(context.Background(), key, options...)
			return err
		}
		_, err := client.Put(context.Background(), key, value)
		return err
	}, nil
}

var dials = map[string]func(string) (connection, error){
	"epaxos": connectToEpaxos,
	"redis":  connectToRedis,
	"etcd":   connectToEtcd,
}

func main() {
	system := flag.String("system", "epaxos", "epaxos, redis or etcd")
	at := flag.String("at", "", "HOST:PORT of each server")
	count := flag.Int("connections", 3, "connections, spread over the servers")
	gap := flag.Float64("gap", 0, "ms of rest before each write of a connection")
	rate := flag.Float64("rate", 0, "writes a second over all connections")
	seconds := flag.Float64("seconds", 10, "for how long writes are sent")
	bytes := flag.Int("bytes", 8, "the size of a value")
	keys := flag.Int("keys", 10000, "the keys of each connection, up to 10000")
	flag.Parse()
	value = strings.Repeat("12345678", *bytes/8+1)[:*bytes]
	duration := time.Duration(*seconds * float64(time.Second))
	dial, servers := dials[*system], strings.Split(*at, ",")
	// Connecting must not count towards the duration. etcd's client completes it only with the first write.
	connections := make([]connection, *count)
	for i := range connections {
		write, err := dial(servers[i%len(servers)])
		check(err)
		check(write("00000000"))
		connections[i] = write
	}
	end := time.Now().Add(duration)

	var due chan time.Time
	if *rate > 0 {
		due = make(chan time.Time, int(*rate**seconds*2)+1000)
		go arrivals(due, *rate, end)
	}
	latencies := []float64{}
	var all sync.Mutex
	var running sync.WaitGroup
	for i, write := range connections {
		running.Add(1)
		go func(i int, write connection) {
			defer running.Done()
			own := []float64{}
			rest := time.Duration(*gap * float64(time.Millisecond))
			// Spread over the gap: all at once they would wait for each other.
			time.Sleep(rest * time.Duration(i) / time.Duration(*count))
			for n := 0; ; n++ {
				time.Sleep(rest)
				began := time.Now()
				if due != nil {
					next, isOpen := <-due
					if !isOpen {
						break
					}
					began = next
				} else if began.After(end) {
					break
				}
				check(write(fmt.Sprintf("%04d%04d", i, n%*keys)))
				own = append(own, time.Since(began).Seconds()*1000)
			}
			all.Lock()
			latencies = append(latencies, own...)
			all.Unlock()
		}(i, write)
	}
	running.Wait()
	check(json.NewEncoder(os.Stdout).Encode(latencies))
}

// Says when each write is due: at random moments, so many a second on average.
func arrivals(due chan<- time.Time, rate float64, end time.Time) {
	next := time.Now()
	for next.Before(end) {
		time.Sleep(time.Until(next))
		due <- next
		next = next.Add(time.Duration(rand.ExpFloat64() / rate * float64(time.Second)))
	}
	close(due)
}

func check(err error) {
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
