// squall's library for test programs. Do not edit it: `squall new test --lang go --library` replaces it.

package squall

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Object is an object in JSON.
type Object = map[string]any

// ErrFailed, also if it is wrapped, says that an action has certainly had no effect.
var ErrFailed = errors.New("failed")

// Times are the settings of a rule, such as "100ms". Each may be left out.
type Times struct {
	Every   string `json:"every,omitempty"`
	Within  string `json:"within,omitempty"`
	Timeout string `json:"timeout,omitempty"`
}

// Action adds an action, which clients draw by its weight.
func Action(name string, weight int, body func(*T) (any, error)) {
	catalog["action"] = append(catalog["action"], entry{Name: name, Weight: weight, body: body})
}

// Always adds a rule that must never be false. A rule is false if t.Assert fails in it.
func Always(name string, times Times, body func(*T) error) { add("rule", "always", name, times, body) }

// Sometimes adds a rule that some run should make true.
func Sometimes(name string, times Times, body func(*T) error) {
	add("rule", "sometimes", name, times, body)
}

// Eventually adds a rule that must become true after the recovery.
func Eventually(name string, times Times, body func(*T) error) {
	add("rule", "eventually", name, times, body)
}

// Setup adds a function that runs before the first action, and again until it returns no error.
func Setup(body func(*T) error) { add("setup", "", "", Times{}, body) }

// OutsideRequest is an HTTP request to a handler. Body is decoded if it is JSON or a form. Headers are in lower case.
type OutsideRequest struct {
	Method, Path   string
	Query, Headers map[string]string
	Body           any
	Content        []byte `json:"base64"`
}

// OutsideResponse is the answer of a handler. Status is 200 by default, and a Body other than a string is sent as JSON.
type OutsideResponse struct {
	Status  int               `json:"status,omitempty"`
	Headers map[string]string `json:"headers"`
	Body    any               `json:"body"`
	Content []byte            `json:"base64"`
}

// Outside adds a handler that answers the system's requests to a host, such as "api.stripe.com".
func Outside(name string, handler func(*T, OutsideRequest) OutsideResponse) {
	body := func(t *T) (any, error) { return handler(t, *t.call.Request), nil }
	catalog["outside"] = append(catalog["outside"], entry{Name: name, body: body})
}

// T is one call of an action or a rule. Its random numbers come from the seed of the run, and its context ends when
// squall gives up on the call.
type T struct {
	*rand.Rand
	context.Context
	call   call
	id     int
	f      string
	answer sync.Once
	// Whether an assertion has failed, and whether the call has returned before any did.
	failed, hasReturned atomic.Bool
}

// Unique returns a number that no other action of the run gets. The first one is the value of the operation.
func (t *T) Unique() int {
	t.call.Number += 1e9
	return t.call.Number - 1e9
}

// Address returns the IP address of a node, or of one replica of a service. For "" it is that of this client's node.
func (t *T) Address(name string) string {
	if name == "" {
		return t.call.IP
	}
	all := t.Addresses(name)
	for _, address := range all {
		if address == t.call.IP {
			return address
		}
	}
	if t.call.Replica != nil {
		return all[*t.call.Replica%len(all)]
	}
	return all[t.Intn(len(all))]
}

// Addresses returns the IP addresses of all replicas of a service.
func (t *T) Addresses(name string) []string {
	if nodes[name] == nil {
		panic(fmt.Sprintf("there is no service or node %q in %v", name, nodes))
	}
	if members := t.call.Nodes[name]; members != nil {
		return append([]string{}, members...)
	}
	return append([]string{}, nodes[name]...)
}

// Reply is an HTTP response. Body is decoded if it is JSON, and else a string.
type Reply struct {
	Status int
	Body   any
	Header http.Header
}

// HTTP sends a request to "[NAME]:PORT/PATH", with a body in JSON and with headers such as "If-Match: 7". A status from
// 500 on is an error.
func (t *T) HTTP(method, url string, body any, headers ...string) (Reply, error) {
	place, path, _ := strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	host, port, _ := strings.Cut(place, ":")
	if net.ParseIP(host) == nil {
		host = t.Address(host)
	}
	content, isRaw := body.([]byte)
	if body != nil && !isRaw {
		content, headers = must(json.Marshal(body)), append([]string{"Content-Type: application/json"}, headers...)
	}
	request := must(http.NewRequestWithContext(t, method, "http://"+host+":"+port+"/"+path, bytes.NewReader(content)))
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ":")
		request.Header.Set(name, strings.TrimSpace(value))
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return Reply{}, err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(response.Body)
	reply := Reply{response.StatusCode, nil, response.Header}
	if json.Unmarshal(content, &reply.Body) != nil {
		reply.Body = string(content)
	}
	if reply.Status >= 500 {
		err = fmt.Errorf("%d %.100s", reply.Status, content)
	}
	return reply, err
}

// Assert makes the rule of this call false, and ends the goroutine, unless the condition is true.
func (t *T) Assert(condition bool, format string, values ...any) {
	if !condition {
		t.Errorf(format, values...)
		runtime.Goexit()
	}
}

// Errorf makes the rule of this call false, from any goroutine. With FailNow, it suits libraries such as testify.
func (t *T) Errorf(format string, values ...any) {
	t.failed.Store(true)
	broken := Object{"holds": false, "details": fmt.Sprintf(format, values...), "source": ownLine()}
	switch {
	case t.f == "rule":
		if !t.reply(Object{"type": "ok", "value": broken}) && t.hasReturned.Load() {
			send(Object{"bug": fmt.Sprintf("an assertion failed after the rule %q had returned", t.call.Name)})
		}
		return
	case t.f == "action":
		broken["rule"], broken["kind"] = "the assertions of "+t.call.Name+" hold", "always"
		send(broken)
	case t.hasReturned.Load():
		broken["rule"], broken["kind"] = "the assertions of the program hold", "always"
		send(broken)
	}
	t.reply(Object{"type": "info", "error": broken["details"]})
}

// FailNow makes the rule of this call false, and ends the goroutine.
func (t *T) FailNow() {
	t.Assert(t.failed.Load(), "FailNow was called")
	runtime.Goexit()
}

// reply answers the call, unless it has an answer already.
func (t *T) reply(message Object) (isFirst bool) {
	t.answer.Do(func() {
		message["id"], isFirst = t.id, true
		send(message)
	})
	return
}

// Always states a rule that is broken if the condition is ever false here.
func (t *T) Always(holds bool, name string, details ...any) { report("always", holds, name, details) }

// Sometimes states that the condition is true here in some run, if the test reaches what it is meant to.
func (t *T) Sometimes(holds bool, name string, details ...any) {
	report("sometimes", holds, name, details)
}

// Never states a rule that is broken if this line is reached.
func (t *T) Never(name string, details ...any) { report("never", false, name, details) }

type call struct {
	Name, IP string
	Number   int
	Seed     int64
	Replica  *int
	Request  *OutsideRequest
	Nodes    map[string][]string
	Timeout  float64 `json:"timeout_s"`
}

type entry struct {
	Name   string `json:"name"`
	Kind   string `json:"kind,omitempty"`
	Weight int    `json:"weight,omitempty"`
	Source string `json:"source,omitempty"`
	Times
	body func(*T) (any, error)
}

var (
	catalog = map[string][]entry{"action": {}, "rule": {}}
	nodes   map[string][]string
	writing sync.Mutex
	// A reused connection would let Go repeat a request unasked.
	transport = &http.Transport{DisableKeepAlives: true}
	// Answers get the real standard output, so that the program can print.
	output = func() (real *os.File) { real, os.Stdout = os.Stdout, os.Stderr; return }()
)

func must[V any](value V, err error) V {
	if err != nil {
		panic(err)
	}
	return value
}

func caller(depth int) string {
	_, file, line, _ := runtime.Caller(depth)
	return fmt.Sprint(filepath.Base(file), ":", line)
}

func add(f, kind, name string, times Times, body func(*T) error) {
	holds := func(t *T) (any, error) { return Object{"holds": true}, body(t) }
	catalog[f] = append(catalog[f], entry{name, kind, 0, caller(3), times, holds})
}

func send(message Object) {
	line := append(must(json.Marshal(message)), '\n')
	writing.Lock()
	defer writing.Unlock()
	must(output.Write(line))
}

func report(kind string, holds bool, name string, details []any) {
	message := Object{"rule": name, "kind": kind, "holds": holds, "details": details, "source": caller(3)}
	if len(details) == 1 {
		message["details"] = details[0]
	}
	send(message)
}

// ownLine returns the innermost line of the test program on the stack, or in the current panic.
func ownLine() string {
	_, library, _, _ := runtime.Caller(0)
	for depth := 2; ; depth++ {
		at, file, _, ok := runtime.Caller(depth)
		if !ok || file != library && strings.HasPrefix(runtime.FuncForPC(at).Name(), "main.") {
			return caller(depth + 1)
		}
	}
}

func answer(id int, f string, call call) {
	defer func() {
		if problem := recover(); problem != nil {
			debug.PrintStack()
			send(Object{"bug": fmt.Sprintf("panic: %v (%s)", problem, ownLine())})
		}
	}()
	limited, cancel := context.WithTimeout(context.Background(), time.Duration(call.Timeout*float64(time.Second)))
	defer cancel()
	t := &T{Rand: rand.New(rand.NewSource(call.Seed)), Context: limited, call: call, id: id, f: f}
	var value any
	var err error
	if call.Request != nil {
		f = "outside"
	}
	for _, it := range catalog[f] {
		if err == nil && (f == "setup" || it.Name == call.Name) {
			value, err = it.body(t)
		}
	}
	t.hasReturned.Store(!t.failed.Load())
	switch {
	case err == nil:
		t.reply(Object{"type": "ok", "value": value})
	case errors.Is(err, ErrFailed):
		t.reply(Object{"type": "fail", "error": err.Error()})
	default:
		t.reply(Object{"type": "info", "error": err.Error()})
	}
}

// Run answers squall's requests until the run ends.
func Run() {
	_ = json.Unmarshal([]byte(os.Getenv("SQUALL_NODES")), &nodes)
	for requests := json.NewDecoder(os.Stdin); requests.More(); {
		var request struct {
			ID    int
			F     string
			Value call
		}
		must(0, requests.Decode(&request))
		if request.F == "describe" {
			outside := []string{}
			for _, it := range catalog["outside"] {
				outside = append(outside, it.Name)
			}
			value := Object{"actions": catalog["action"], "rules": catalog["rule"], "outside": outside}
			send(Object{"id": request.ID, "type": "ok", "value": value})
		} else {
			go answer(request.ID, request.F, request.Value)
		}
	}
}
