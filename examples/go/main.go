// Orders two conflicting instances with engine.wasm, and then runs the test vectors:
// go mod tidy && go run . [DIRECTORY].
// The directory has engine.wasm and engine-vectors.json; by default it is dist/ of this package.
package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
)

func main() {
	directory := "../../dist"
	if len(os.Args) > 1 {
		directory = os.Args[1]
	}
	module := must(Compile(must(os.ReadFile(filepath.Join(directory, "engine.wasm")))))
	engine := must(module.Open([]float64{0, 0, 0}))

	lo, hi := HashKey([]byte("alice"))
	write := []uint32{1, lo, hi}
	fmt.Println("0.1 depends on", must(engine.Dependencies(0, 1, write)))
	fmt.Println("1.1 depends on", must(engine.Dependencies(1, 1, write)))

	// Another replica saw 1.1 first, so each is committed with a dependency on the other.
	check(engine.Commit(0, 1, []float64{0, 1, 0}))
	check(engine.Commit(1, 1, []float64{1, 0, 0}))
	fmt.Println("executable:", must(engine.Execute()))

	calls := must(runVectors(module, must(os.ReadFile(filepath.Join(directory, "engine-vectors.json")))))
	fmt.Println(calls, "calls of the test vectors passed")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
