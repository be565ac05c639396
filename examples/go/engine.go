package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// Refusal is the error of a call that the engine has refused. Such a call has no effect.
type Refusal int

var refusals = []string{"wrong_order", "invalid_row", "invalid_slot", "invalid_vector", "invalid_size",
	"invalid_footprint", "unknown_payload", "not_executed", "already_known"}

func (code Refusal) Error() string { return refusals[-code-1] }

// Module is the compiled engine.wasm of docs/engine.md.
type Module struct {
	runtime  wazero.Runtime
	compiled wazero.CompiledModule
}

// Compile prepares engine.wasm for any number of engines.
func Compile(wasm []byte) (*Module, error) {
	ctx := context.Background()
	runtime := wazero.NewRuntime(ctx)
	host := runtime.NewHostModuleBuilder("host").NewFunctionBuilder().WithFunc(func() {}).Export("outOfMemory")
	if _, err := host.Instantiate(ctx); err != nil {
		return nil, err
	}
	compiled, err := runtime.CompileModule(ctx, wasm)
	return &Module{runtime, compiled}, err
}

// Engine orders the instances of one replica. Its methods panic if it runs out of memory.
type Engine struct {
	api.Module
	rows      int
	functions map[string]api.Function
}

// Open returns a new engine in which everything up to floor, with one slot per row, counts as executed.
func (m *Module) Open(floor []float64) (*Engine, error) {
	module, err := m.runtime.InstantiateModule(context.Background(), m.compiled, wazero.NewModuleConfig().WithName(""))
	if err != nil {
		return nil, err
	}
	e := &Engine{module, len(floor), map[string]api.Function{}}
	if version := e.raw("abiVersion"); version != 1 {
		return nil, fmt.Errorf("unsupported version of the interface: %d", version)
	}
	if _, err := e.call("open", uint64(len(floor)), uint64(rand.Uint32()), uint64(rand.Uint32())); err != nil {
		return nil, err
	}
	e.writeVector(floor)
	_, err = e.call("begin")
	return e, err
}

func (e *Engine) Enter(row uint32, slot float64, footprint []uint32) error {
	_, err := e.call("enter", uint64(row), api.EncodeF64(slot), e.writeWords(footprint))
	return err
}

func (e *Engine) Dependencies(row uint32, slot float64, footprint []uint32) ([]float64, error) {
	_, err := e.call("dependencies", uint64(row), api.EncodeF64(slot), e.writeWords(footprint))
	return e.read("vectorArea", e.rows), err
}

// Commit commits the instance with these dependencies, or as a no-op if they are nil.
func (e *Engine) Commit(row uint32, slot float64, deps []float64) error {
	name := "commitNoop"
	if deps != nil {
		name = "commit"
		e.writeVector(deps)
	}
	_, err := e.call(name, uint64(row), api.EncodeF64(slot))
	return err
}

// Execute returns size, row, slot, row, slot, … for each component that has become executable.
func (e *Engine) Execute() ([]float64, error) {
	count, err := e.call("execute")
	return e.read("outputAddress", count), err
}

func (e *Engine) Pending() int { return int(e.raw("pending")) }

// Blocker returns the row and the slot of the instance that blocks a committed one, or nil.
func (e *Engine) Blocker(row uint32, slot float64, maxWork uint32) ([]float64, error) {
	blocked := api.DecodeF64(e.raw("blockedSlot", uint64(row), api.EncodeF64(slot), uint64(maxWork)))
	if blocked < 0 {
		return nil, Refusal(blocked)
	} else if blocked == 0 {
		return nil, nil
	}
	return []float64{float64(uint32(e.raw("blockedRow"))), blocked}, nil
}

func (e *Engine) Truncate(floor []float64) error {
	e.writeVector(floor)
	_, err := e.call("truncate")
	return err
}

func (e *Engine) EnterExecuted(row uint32, slot float64, footprint []uint32) error {
	_, err := e.call("enterExecuted", uint64(row), api.EncodeF64(slot), e.writeWords(footprint))
	return err
}

// Footprint returns nil if the instance is not indexed.
func (e *Engine) Footprint(row uint32, slot float64) (footprint []uint32, err error) {
	words, err := e.call("footprint", uint64(row), api.EncodeF64(slot))
	at := uint32(e.raw("footprintArea", uint64(words)))
	for i := range uint32(words) {
		word, _ := e.Memory().ReadUint32Le(at + 4*i)
		footprint = append(footprint, word)
	}
	return footprint, err
}

// Conflicts returns row, slot, row, slot, … in no order.
func (e *Engine) Conflicts(footprint []uint32, beyond []float64) ([]float64, error) {
	e.writeVector(beyond)
	pairs, err := e.call("conflicts", e.writeWords(footprint))
	return e.read("outputAddress", 2*pairs), err
}

func (e *Engine) Writers(lo, hi uint32) ([]float64, error) {
	_, err := e.call("writers", uint64(lo), uint64(hi))
	return e.read("vectorArea", e.rows), err
}

// WritersBeyond takes lo, hi, lo, hi, … and returns key, row, slot, ….
func (e *Engine) WritersBeyond(keys []uint32, beyond []float64) ([]float64, error) {
	e.writeVector(beyond)
	triples, err := e.call("writersBeyond", e.writeWords(keys)/2)
	return e.read("outputAddress", 3*triples), err
}

func (e *Engine) raw(name string, args ...uint64) uint64 {
	if e.functions[name] == nil {
		e.functions[name] = e.ExportedFunction(name)
	}
	results, err := e.functions[name].Call(context.Background(), args...)
	if err != nil {
		panic(err)
	}
	return results[0]
}

func (e *Engine) call(name string, args ...uint64) (int, error) {
	result := int(int32(e.raw(name, args...)))
	if result < 0 {
		return 0, Refusal(result)
	}
	return result, nil
}

func (e *Engine) writeVector(vector []float64) {
	at := uint32(e.raw("vectorArea"))
	for row, slot := range vector[:e.rows] {
		e.Memory().WriteFloat64Le(at+8*uint32(row), slot)
	}
}

// writeWords fills the footprint area, and returns the number of words. The next call refuses too many.
func (e *Engine) writeWords(words []uint32) uint64 {
	if at := uint32(e.raw("footprintArea", uint64(len(words)))); at != 0 {
		for i, word := range words {
			e.Memory().WriteUint32Le(at+4*uint32(i), word)
		}
	}
	return uint64(len(words))
}

func (e *Engine) read(area string, count int) []float64 {
	bytes, _ := e.Memory().Read(uint32(e.raw(area)), 8*uint32(count))
	numbers := make([]float64, count)
	for i := range numbers {
		numbers[i] = math.Float64frombits(binary.LittleEndian.Uint64(bytes[8*i:]))
	}
	return numbers
}

// HashKey returns the two words by which epaxos names a key.
func HashKey(key []byte) (lo, hi uint32) {
	lo, hi = 0x9747b28c^uint32(len(key)), 0x5bd1e995
	for len(key) > 0 {
		word, size := uint32(key[0]), 1
		if len(key) >= 4 {
			word, size = binary.LittleEndian.Uint32(key), 4
		}
		key = key[size:]
		lo = bits.RotateLeft32(lo^bits.RotateLeft32(word*0xcc9e2d51, 15), 13)*5 + 0xe6546b64
		hi = bits.RotateLeft32(hi^lo^bits.RotateLeft32(word*0x1b873593, 15), 13)*5 + 0xe6546b64
	}
	return mix(lo ^ hi>>7), mix(hi)
}

func mix(h uint32) uint32 {
	h = (h ^ h>>16) * 0x85ebca6b
	h = (h ^ h>>13) * 0xc2b2ae35
	return h ^ h>>16
}
