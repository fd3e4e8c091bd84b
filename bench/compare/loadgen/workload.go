package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
)

// The variables of a request. bench/compare/workloads.py describes them.
const (
	varKey = iota
	varEnd
	varCount
	varCategory
	varField
	varNonce
	varProduct1
	varProduct2
	varProduct3
	varTotal
	variablesCount
)

type variables [variablesCount]int64

// A placeholder is this prefix and the digit of a variable. It is a valid 32-bit integer, so it
// passes through a driver as a number or within a string.
const placeholder = "198765432"

const (
	zipfianConstant = 0.99 // YCSB's default
	scanLengthMax   = 100  // YCSB's default
)

// template is a text that is split at its placeholders.
type template []string

func (t *template) UnmarshalJSON(data []byte) error {
	var text string
	err := json.Unmarshal(data, &text)
	*t = strings.Split(text, placeholder)
	return err
}

func (t template) render(values *variables) []byte {
	out := append(make([]byte, 0, 512), t[0]...)
	for _, part := range t[1:] {
		out = append(strconv.AppendInt(out, values[part[0]-'0'], 10), part[1:]...)
	}
	return out
}

type operation struct {
	Share     float64
	NewKey    bool
	Statement string     // the SQL statement, or the gRPC method
	Arguments []template // the HTTP body, the command, the SQL parameters, or the gRPC fields
	Expect    []template // texts that the response must contain
	Documents template   // the number of documents in the response, if it is checked
	Number    template   // the number that must follow Label, if it is checked
	Label     string
}

func choose(operations []*operation, random *rand.Rand) *operation {
	point := random.Float64()
	for _, op := range operations {
		if point -= op.Share; point < 0 {
			return op
		}
	}
	return operations[0]
}

func (op *operation) validate(body []byte, values *variables) error {
	for _, expected := range op.Expect {
		if text := expected.render(values); !bytes.Contains(body, text) {
			return fmt.Errorf("expected %q in %q", text, body)
		}
	}
	if op.Documents != nil {
		found := strconv.Itoa(bytes.Count(body, []byte("name-")))
		if expected := string(op.Documents.render(values)); found != expected {
			return fmt.Errorf("expected %s documents, found %s in %q", expected, found, body)
		}
	}
	if op.Number != nil {
		if expected := op.Number.render(values); !bytes.Equal(numberAfter(body, op.Label), expected) {
			return fmt.Errorf("expected %s after %q in %q", expected, op.Label, body)
		}
	}
	return nil
}

// numberAfter returns the first digits after label, or nil.
func numberAfter(body []byte, label string) []byte {
	_, rest, _ := bytes.Cut(body, []byte(label))
	start := bytes.IndexAny(rest, "0123456789")
	if start < 0 {
		return nil
	}
	rest = rest[start:]
	return rest[:len(rest)-len(bytes.TrimLeft(rest, "0123456789"))]
}

// keySpace describes the loaded documents, which have Count consecutive keys from First.
type keySpace struct {
	First, Count, FirstNew, Categories, Prices int64
	Zipfian                                    bool

	created    atomic.Int64
	cumulative []float64 // the Zipfian weights up to each rank
	scrambled  []int     // the offset of each rank, so that popular keys are not adjacent
}

func (k *keySpace) prepare() {
	sum := 0.0
	for rank := range k.Count {
		sum += math.Pow(float64(rank+1), -zipfianConstant)
		k.cumulative = append(k.cumulative, sum)
	}
	k.scrambled = rand.New(rand.NewPCG(1, 1)).Perm(int(k.Count))
}

func (k *keySpace) existing(random *rand.Rand) int64 {
	if !k.Zipfian {
		return k.First + random.Int64N(k.Count)
	}
	rank := sort.SearchFloat64s(k.cumulative, random.Float64()*k.cumulative[k.Count-1])
	return k.First + int64(k.scrambled[rank])
}

func (k *keySpace) draw(op *operation, random *rand.Rand) (v variables) {
	if op.NewKey {
		v[varKey] = k.FirstNew + k.created.Add(1)
	} else {
		v[varKey] = k.existing(random)
		v[varEnd] = min(v[varKey]+1+random.Int64N(scanLengthMax), k.First+k.Count)
		v[varCount] = v[varEnd] - v[varKey]
	}
	v[varCategory] = v[varKey] % k.Categories
	v[varField] = random.Int64N(10)
	v[varNonce] = 1_000_000_000 + random.Int64N(900_000_000)
	if op.Number != nil {
		products := v[varProduct1 : varProduct3+1]
		for n := range products {
			for products[n] == 0 || slices.Contains(products[:n], products[n]) {
				products[n] = k.existing(random)
			}
			v[varTotal] += products[n] % k.Prices
		}
	}
	return v
}
