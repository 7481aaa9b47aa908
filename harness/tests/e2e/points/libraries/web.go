// Makes a PUT request over HTTP/2 with TLS for each line of input, and prints its error.
package main

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
)

func put(path string) string {
	request, _ := http.NewRequest("PUT", "https://server:7001/"+path, strings.NewReader("{}"))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	return strings.TrimPrefix(response.Status, "200 OK")
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(put(lines.Text()))
	}
}
