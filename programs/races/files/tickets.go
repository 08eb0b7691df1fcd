// Three clients buy tickets from an HTTP server. The argument selects the way in which the server counts them.
package main

import (
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"sync"
)

const clients, sales = 3, 10

var (
	mutex sync.Mutex
	sold  int
)

func locked(http.ResponseWriter, *http.Request) {
	mutex.Lock()
	sold++
	mutex.Unlock()
}

func unlocked(http.ResponseWriter, *http.Request) {
	sold++
}

func twoSections(http.ResponseWriter, *http.Request) {
	mutex.Lock()
	count := sold
	mutex.Unlock()
	mutex.Lock()
	sold = count + 1
	mutex.Unlock()
}

// Two goroutines run without a system call between them. Each collection sends a signal to the other's thread.
func collect() {
	inParallel(2, func() {
		sold++
		runtime.GC()
	})
	if sold != 2 {
		log.Fatal("a sale is lost")
	}
}

func main() {
	log.SetFlags(0)
	if os.Args[1] == "collect" {
		collect()
		return
	}
	ways := map[string]http.HandlerFunc{"locked": locked, "unlocked": unlocked, "twoSections": twoSections}
	server := httptest.NewServer(ways[os.Args[1]])
	inParallel(clients, func() {
		for sale := 0; sale < sales; sale++ {
			if _, err := http.Post(server.URL, "", nil); err != nil {
				log.Fatal(err)
			}
		}
	})
	if sold != clients*sales {
		log.Fatal("a sale is lost")
	}
}

// This file must also compile with Go 1.15.
func inParallel(count int, work func()) {
	var group sync.WaitGroup
	group.Add(count)
	for index := 0; index < count; index++ {
		go func() {
			defer group.Done()
			work()
		}()
	}
	group.Wait()
}
