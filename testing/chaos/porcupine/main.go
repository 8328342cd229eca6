// Checks a history of registers with Porcupine. The only argument is a file with one operation per line:
//
//	KEY write|read VALUE BEGIN END
//
// Written values are unique, and 0 is the value of a missing key. Times come from one clock. END is -1 for a write with an
// unknown outcome. The program succeeds only if Porcupine proves that the history of every key is linearizable.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The time limit for the check of one key.
const keyLimit = 60 * time.Second

const unknownEnd = -1

type action struct {
	isWrite bool
	value   uint64
}

var register = porcupine.Model{
	Init: func() interface{} { return uint64(0) },
	Step: func(state, input, _ interface{}) (bool, interface{}) {
		next := input.(action)
		return next.isWrite || next.value == state.(uint64), next.value
	},
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	if len(arguments) != 1 {
		return errors.New("the only argument is the file with the history")
	}
	histories, err := read(arguments[0])
	if err != nil {
		return err
	}
	if len(histories) == 0 {
		return errors.New("the history is empty")
	}
	var illegal []string
	operations := 0
	// The memory of a check grows with the square of its length. So only one key is checked at a time.
	for key, history := range histories {
		history = withoutUnseenWrites(history)
		operations += len(history)
		switch porcupine.CheckOperationsTimeout(register, history, keyLimit) {
		case porcupine.Ok:
		case porcupine.Illegal:
			illegal = append(illegal, key)
		default:
			return fmt.Errorf("no result for %s within %v", key, keyLimit)
		}
	}
	if len(illegal) > 0 {
		sort.Strings(illegal)
		return fmt.Errorf("not linearizable, %d of %d keys: %s", len(illegal), len(histories), strings.Join(illegal, " "))
	}
	fmt.Printf("linearizable, %d operations on %d keys\n", operations, len(histories))
	return nil
}

// Returns the operations of each key.
func read(path string) (map[string][]porcupine.Operation, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	histories := map[string][]porcupine.Operation{}
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var key, verb string
		var value uint64
		var begin, end int64
		_, err := fmt.Sscan(lines.Text(), &key, &verb, &value, &begin, &end)
		if verb == "write" && end == unknownEnd {
			end = math.MaxInt64
		}
		if err != nil || (verb != "write" && verb != "read") || end < begin {
			return nil, fmt.Errorf("not an operation: %s", lines.Text())
		}
		operation := porcupine.Operation{Input: action{verb == "write", value}, Call: begin, Return: end}
		histories[key] = append(histories[key], operation)
	}
	return histories, lines.Err()
}

// Drops the writes with an unknown outcome whose value no read has returned. Such a write can always take effect after all
// other operations, so the result stays the same. Each of them would double the work of the search.
func withoutUnseenWrites(history []porcupine.Operation) []porcupine.Operation {
	seen := map[uint64]bool{}
	for _, operation := range history {
		if input := operation.Input.(action); !input.isWrite {
			seen[input.value] = true
		}
	}
	var kept []porcupine.Operation
	for _, operation := range history {
		if operation.Return != math.MaxInt64 || seen[operation.Input.(action).value] {
			kept = append(kept, operation)
		}
	}
	return kept
}
