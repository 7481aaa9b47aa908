// Your actions and rules. As it is, this books seats in squall's built-in store; change it to fit your system.
// Action, Always, T and the like are in squall.go.
package main

import (
	"fmt"
	"sync"

	. "squall"
)

type booking struct{ seat, guest int }

// One process serves all clients, with a goroutine for each call. This is what the guests were told.
var (
	mutex     sync.Mutex
	confirmed []booking
	guests    sync.Map
)

func main() {
	// Clients call the actions at random. Any result counts as success, and an error as an unknown outcome.
	Action("book", 3, book)
	Action("look", 1, func(t *T) (any, error) {
		reply, err := t.HTTP("GET", fmt.Sprint(":8080/v1/kv/seat-", t.Intn(5000)), nil)
		return reply.Body, err
	})
	// squall evaluates this during the faults and after them. An error makes it neither true nor false.
	Always("the last booking is stored", Times{Every: "100ms"}, func(t *T) error { return check(t, 1) })
	// This must become true after the faults are healed.
	Eventually("no booking is lost", Times{Within: "10s"}, func(t *T) error { return check(t, 200) })
	Run()
}

func book(t *T) (any, error) {
	seat, guest := t.Intn(5000), t.Unique()
	// ":8080" is this client's node. "api:8080" would be a replica of the service api.
	reply, err := t.HTTP("POST", fmt.Sprintf(":8080/v1/kv/seat-%d/cas", seat), Object{"old": nil, "new": guest})
	if err != nil {
		return nil, err
	}
	t.Sometimes(reply.Status == 409, "two guests want one seat")
	if reply.Status != 200 {
		return Object{"seat": seat, "refused": reply.Status}, nil
	}
	first, _ := guests.LoadOrStore(seat, guest)
	t.Always(first == guest, "no seat is sold twice", fmt.Sprintf("seat %d was sold to %d and to %d", seat, first, guest))
	mutex.Lock()
	defer mutex.Unlock()
	confirmed = append(confirmed, booking{seat, guest})
	return Object{"seat": seat}, nil
}

func check(t *T, last int) error {
	mutex.Lock()
	bookings := confirmed
	mutex.Unlock()
	if len(bookings) > last {
		bookings = bookings[len(bookings)-last:]
	}
	for _, sold := range bookings {
		reply, err := t.HTTP("GET", fmt.Sprint(":8080/v1/kv/seat-", sold.seat), nil)
		if err != nil {
			return err
		}
		stored := reply.Body.(Object)["value"]
		t.Assert(stored == float64(sold.guest), "seat %d was sold to %d, but the store has %v", sold.seat, sold.guest, stored)
	}
	return nil
}
