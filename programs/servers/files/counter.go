// An HTTP server. Each request appends a byte to a file, and gets the file's length.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"runtime"
	"sync"
)

func main() {
	file, err := os.OpenFile("count", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	check(err)
	directory, err := os.Open(".")
	check(err)
	check(directory.Sync())

	var lock sync.Mutex
	check(http.ListenAndServe(":80", http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
		// A collection stops all goroutines, also those of other requests.
		runtime.GC()
		lock.Lock()
		defer lock.Unlock()
		_, err := file.WriteString("+")
		check(err)
		check(file.Sync())
		status, err := file.Stat()
		check(err)
		fmt.Fprint(response, status.Size())
	})))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
