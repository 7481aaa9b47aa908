// A node for the workload broadcast. It sends all that it knows to a random peer, ten times a second.
package main

import (
	"encoding/json"
	"math/rand"
	"os"
	"sync"
	"time"
)

type body struct {
	Type      string   `json:"type"`
	ID        int      `json:"msg_id,omitempty"`
	InReplyTo int      `json:"in_reply_to"`
	Nodes     []string `json:"node_ids,omitempty"`
	Message   int      `json:"message,omitempty"`
	Messages  []int    `json:"messages"`
}

type message struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
	Body body   `json:"body"`
}

var (
	lock  sync.Mutex
	known = map[int]bool{}
)

// send adds the known messages, in the random order of the map.
func send(src, dest string, content body) {
	lock.Lock()
	defer lock.Unlock()
	content.Messages = []int{}
	for value := range known {
		content.Messages = append(content.Messages, value)
	}
	if err := json.NewEncoder(os.Stdout).Encode(message{src, dest, content}); err != nil {
		panic(err)
	}
}

func learn(values ...int) {
	lock.Lock()
	defer lock.Unlock()
	for _, value := range values {
		known[value] = true
	}
}

func handle(request message) {
	switch request.Body.Type {
	case "init":
		go func() {
			random := rand.New(rand.NewSource(time.Now().UnixNano()))
			for range time.Tick(100 * time.Millisecond) {
				send(request.Dest, request.Body.Nodes[random.Intn(len(request.Body.Nodes))], body{Type: "gossip"})
			}
		}()
	case "broadcast":
		learn(request.Body.Message)
	case "gossip":
		learn(request.Body.Messages...)
		return
	}
	send(request.Dest, request.Src, body{Type: request.Body.Type + "_ok", InReplyTo: request.Body.ID})
}

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		var request message
		if input.Decode(&request) != nil {
			return
		}
		go handle(request)
	}
}
