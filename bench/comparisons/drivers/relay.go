// Forwards ports, and delays each direction by half a round trip. The timers of Node.js are too coarse for 1 ms.
//
//	relay -ms 1 HOST:PORT=HOST:PORT ...
package main

import (
	"flag"
	"log"
	"net"
	"strings"
	"syscall"
	"time"
)

type chunk struct {
	due   time.Time
	bytes []byte
}

func main() {
	ms := flag.Float64("ms", 1, "the round trip")
	flag.Parse()
	for _, pair := range flag.Args() {
		from, to, _ := strings.Cut(pair, "=")
		go serve(from, to, time.Duration(*ms*float64(time.Millisecond)/2))
	}
	select {}
}

func serve(from, to string, delay time.Duration) {
	listener, err := net.Listen("tcp", from)
	for err == nil {
		var caller net.Conn
		if caller, err = listener.Accept(); err == nil {
			go relay(caller, to, delay)
		}
	}
	log.Fatal(err)
}

func relay(caller net.Conn, to string, delay time.Duration) {
	callee, err := net.Dial("tcp", to)
	if err != nil {
		caller.Close()
		return
	}
	go carry(caller, callee, delay)
	carry(callee, caller, delay)
}

func carry(from, to net.Conn, delay time.Duration) {
	chunks := make(chan chunk, 4096)
	defer close(chunks)
	go deliver(chunks, to)
	buffer := make([]byte, 1<<16)
	for {
		count, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{time.Now().Add(delay), append([]byte(nil), buffer[:count]...)}
	}
}

func deliver(chunks <-chan chunk, to net.Conn) {
	defer to.Close()
	for next := range chunks {
		// The timers of Go round up to a millisecond.
		for wait := time.Until(next.due); wait > 0; wait = time.Until(next.due) {
			span := syscall.NsecToTimespec(int64(wait))
			syscall.Nanosleep(&span, nil)
		}
		to.Write(next.bytes)
	}
}
