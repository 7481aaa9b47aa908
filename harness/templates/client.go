// A client for squall. One program serves all clients of a node (shared = true in system.toml).
// It reads one operation per line, and answers each with a line, in any order:
//
//	{"id":1,"f":"write","value":[3,7],"client":1}
//	{"id":1,"type":"ok"}
//
// Its store is a toy at the end of this file. To test yours: connect to it in connect, call it in perform, and let system.toml
// start it.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	port    = "7000"
	timeout = 4 * time.Second // squall gives an operation up after 5 s
)

// address is that of the node that this client talks to.
func address() string {
	if port := os.Getenv("SQUALL_PORT"); port != "" {
		return net.JoinHostPort(os.Getenv("SQUALL_IP"), port)
	}
	return net.JoinHostPort(os.Getenv("SQUALL_IP"), port)
}

type answer struct {
	ID       int    `json:"id"`
	Type     string `json:"type"` // ok: it took effect; fail: it surely did not, and never will; info: nobody knows
	Value    any    `json:"value"`
	Error    string `json:"error,omitempty"`
	LostNode bool   `json:"lost_node,omitempty"` // the next client talks to another node
}

// system is a connection to the store. Replace this by your own.
type system struct {
	net.Conn
	lines *bufio.Reader
}

func connect() (*system, error) {
	connection, err := net.DialTimeout("tcp", address(), timeout)
	if err != nil {
		return nil, err
	}
	return &system{connection, bufio.NewReader(connection)}, nil
}

func (s *system) ask(command string, words ...any) (result any, err error) {
	s.SetDeadline(time.Now().Add(timeout))
	for _, word := range words {
		text, _ := json.Marshal(word)
		command += " " + string(text)
	}
	if _, err = fmt.Fprintln(s, command); err != nil {
		return nil, err
	}
	line, err := s.lines.ReadBytes('\n')
	if err != nil {
		return nil, err
	}
	return result, json.Unmarshal(line, &result)
}

// named is the name of a key in the store: no run may read what an earlier one wrote.
func named(key any) string {
	return fmt.Sprint(os.Getenv("SQUALL_RUN"), "/", key)
}

// perform carries out one operation. After an error nobody knows whether it took effect.
func perform(s *system, f string, value any) (answer, error) {
	if f == "clean" { // after a run with --running: remove its keys
		_, err := s.ask("clean", named(""))
		return answer{Type: "ok"}, err
	}
	//: register
	pair := value.([]any)
	key, argument := pair[0], pair[1]
	name := named(key)
	switch f {
	case "read":
		now, err := s.ask("get", name)
		return answer{Type: "ok", Value: []any{key, now}}, err
	case "write":
		_, err := s.ask("set", name, argument)
		return answer{Type: "ok"}, err
	case "cas": // a store without it answers fail
		change := argument.([]any)
		done, err := s.ask("cas", name, change[0], change[1])
		if done == false {
			return answer{Type: "fail", Error: "cas-mismatch"}, err
		}
		return answer{Type: "ok"}, err
	}
	//: set
	switch f {
	case "add":
		_, err := s.ask("add", named("all"), value)
		return answer{Type: "ok"}, err
	case "read":
		elements, err := s.ask("members", named("all"))
		return answer{Type: "ok", Value: elements}, err
	}
	//: counter
	switch f {
	case "add":
		_, err := s.ask("add", named("all"), value)
		return answer{Type: "ok"}, err
	case "read":
		sum, err := s.ask("sum", named("all"))
		return answer{Type: "ok", Value: sum}, err
	}
	//: queue
	switch f {
	case "enqueue":
		_, err := s.ask("push", named("all"), value)
		return answer{Type: "ok"}, err
	case "dequeue": // null if the queue is empty
		element, err := s.ask("pop", named("all"))
		return answer{Type: "ok", Value: element}, err
	}
	//: txn
	if f == "txn" { // all steps or none: [["append", key, value], ["r", key, null], …]
		var words []any
		for _, step := range value.([]any) {
			parts := step.([]any)
			words = append(words, parts[0], named(parts[1]), parts[2])
		}
		results, err := s.ask("txn", words...)
		if err != nil {
			return answer{}, err
		}
		for at, step := range value.([]any) {
			step.([]any)[2] = results.([]any)[at]
		}
		return answer{Type: "ok", Value: value}, nil
	}
	//: end
	return answer{Type: "fail", Error: "this client does not support " + f}, nil
}

type operation struct {
	ID     int
	F      string
	Value  any
	Client int
}

// isMistake reports whether this client could not parse an answer. squall treats a panic in the same way.
func isMistake(err error) bool {
	return errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError)) ||
		errors.As(err, new(*strconv.NumError))
}

// serve performs the operations of one client on a connection of its own.
func serve(operations <-chan operation, answers chan<- answer) {
	var s *system
	disconnect := func() {
		if s != nil {
			s.Close()
			s = nil
		}
	}
	defer disconnect()
	for op := range operations {
		var err error
		var a answer
		if s == nil {
			s, err = connect()
		}
		if err == nil {
			a, err = perform(s, op.F, op.Value)
		}
		if err != nil {
			// A read that brings nothing had no effect, nor had what was never asked. Of all else nobody knows, and fail would be
			// a lie.
			a = answer{Type: "info", Error: err.Error(), LostNode: true}
			if isMistake(err) {
				// The store may have sent nonsense. With these words the run cannot be valid.
				a = answer{Type: "info", Error: "mistake in the client: " + err.Error()}
			} else if op.F == "read" || errors.Is(err, syscall.ECONNREFUSED) {
				a.Type = "fail"
			}
			disconnect()
		}
		a.ID = op.ID
		answers <- a
	}
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "toy" {
		toy()
	}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	answers := make(chan answer)
	go func() {
		for a := range answers {
			out.Encode(a)
		}
	}()
	clients := map[int]chan operation{}
	for {
		var op operation
		if in.Decode(&op) != nil {
			return
		}
		if clients[op.Client] == nil {
			clients[op.Client] = make(chan operation, 1)
			go serve(clients[op.Client], answers)
		}
		if op.F == "close" { // this client has ended, and expects no answer
			close(clients[op.Client])
			delete(clients, op.Client)
		} else {
			clients[op.Client] <- op
		}
	}
}

// toy is the store: in memory, on one node. Delete it when you have your own.
func toy() {
	var lock sync.Mutex
	values := map[any]any{}
	clean := func(command string, words []any) any {
		for key := range values {
			if strings.HasPrefix(key.(string), words[0].(string)) {
				delete(values, key)
			}
		}
		return true
	}
	//: register
	run := func(command string, words []any) any {
		if command == "get" {
			return values[words[0]]
		}
		if command == "cas" && values[words[0]] != words[1] {
			return false
		}
		values[words[0]] = words[len(words)-1]
		return true
	}
	//: set
	run := func(command string, words []any) any {
		elements, found := values[words[0]].([]any)
		if !found {
			elements = []any{}
		}
		values[words[0]] = append(elements, words[1:]...)
		return values[words[0]]
	}
	//: counter
	run := func(command string, words []any) any {
		total, _ := values[words[0]].(float64)
		for _, amount := range words[1:] {
			total += amount.(float64)
		}
		values[words[0]] = total
		return total
	}
	//: queue
	run := func(command string, words []any) (first any) {
		elements, _ := values[words[0]].([]any)
		elements = append(elements, words[1:]...)
		if command == "pop" && len(elements) > 0 {
			first, elements = elements[0], elements[1:]
		}
		values[words[0]] = elements
		return first
	}
	//: txn
	run := func(command string, words []any) any {
		results := []any{}
		for ; len(words) > 0; words = words[3:] {
			f, key, value := words[0], words[1], words[2]
			switch f {
			case "append":
				list, _ := values[key].([]any)
				values[key] = append(list[:len(list):len(list)], value)
			case "w":
				values[key] = value
			case "r":
				value = values[key]
			}
			results = append(results, value)
		}
		return results
	}
	//: end
	_, own, _ := net.SplitHostPort(address())
	listener, err := net.Listen("tcp", ":"+own)
	for err == nil {
		var connection net.Conn
		connection, err = listener.Accept()
		go func() {
			for lines := bufio.NewScanner(connection); lines.Scan(); {
				parts := strings.Fields(lines.Text())
				words := make([]any, len(parts)-1)
				for at, part := range parts[1:] {
					json.Unmarshal([]byte(part), &words[at])
				}
				act := run
				if parts[0] == "clean" {
					act = clean
				}
				lock.Lock()
				text, _ := json.Marshal(act(parts[0], words))
				lock.Unlock()
				fmt.Fprintln(connection, string(text))
			}
		}()
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
