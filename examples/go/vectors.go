package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
)

// runVectors returns the number of calls in the file, or the first difference.
func runVectors(module *Module, file []byte) (count int, err error) {
	vectors := as[struct {
		Hashes [][]json.RawMessage
		Cases  []struct {
			Name  string
			Rows  int
			Calls [][]json.RawMessage
		}
	}](file)
	for _, hash := range vectors.Hashes {
		lo, hi := HashKey(must(hex.DecodeString(as[string](hash[0]))))
		if lo != as[uint32](hash[1]) || hi != as[uint32](hash[2]) {
			return 0, fmt.Errorf("the hash %s: got %d, %d", hash, lo, hi)
		}
	}
	for _, one := range vectors.Cases {
		engine := must(module.Open(make([]float64, one.Rows)))
		for _, call := range one.Calls {
			count++
			name, args, expected := as[string](call[0]), call[1:], call[len(call)-1]
			if name == "restart" {
				check(engine.Close(context.Background()))
				engine = must(module.Open(as[[]float64](args[0])))
				continue
			}
			result, err := apply(engine, name, args)
			if err != nil {
				result = err.Error()
			}
			if got := must(json.Marshal(result)); string(got) != string(expected) {
				return 0, fmt.Errorf("%s: %s: got %s", one.Name, call, got)
			}
		}
		check(engine.Close(context.Background()))
	}
	return count, nil
}

func apply(e *Engine, name string, args []json.RawMessage) (any, error) {
	word, slot, words, vector := as[uint32], as[float64], as[[]uint32], as[[]float64]
	switch name {
	case "enter":
		return nil, e.Enter(word(args[0]), slot(args[1]), words(args[2]))
	case "dependencies":
		return e.Dependencies(word(args[0]), slot(args[1]), words(args[2]))
	case "commit":
		return nil, e.Commit(word(args[0]), slot(args[1]), vector(args[2]))
	case "commitNoop":
		return nil, e.Commit(word(args[0]), slot(args[1]), nil)
	case "execute":
		return e.Execute()
	case "pending":
		return e.Pending(), nil
	case "blocker":
		return e.Blocker(word(args[0]), slot(args[1]), word(args[2]))
	case "truncate":
		return nil, e.Truncate(vector(args[0]))
	case "enterExecuted":
		return nil, e.EnterExecuted(word(args[0]), slot(args[1]), words(args[2]))
	case "footprint":
		return e.Footprint(word(args[0]), slot(args[1]))
	case "conflicts":
		found, err := e.Conflicts(words(args[0]), vector(args[1]))
		pairs := slices.SortedFunc(slices.Chunk(found, 2), func(a, b []float64) int {
			return cmp.Or(cmp.Compare(a[1], b[1]), cmp.Compare(a[0], b[0]))
		})
		return append([]float64{}, slices.Concat(pairs...)...), err
	case "writers":
		return e.Writers(word(args[0]), word(args[1]))
	case "writersBeyond":
		return e.WritersBeyond(words(args[0]), vector(args[1]))
	}
	return nil, fmt.Errorf("unknown call: %s", name)
}

func as[T any](text []byte) (value T) {
	check(json.Unmarshal(text, &value))
	return value
}
