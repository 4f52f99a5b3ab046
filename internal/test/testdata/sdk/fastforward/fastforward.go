// This file lets the tests of the SDK and the messenger skip time at a real relay. They add it to cmd/sotto:
//
//	go build -overlay internal/test/testdata/sdk/fastforward/overlay.json -ldflags=-checklinkname=0 ./cmd/sotto
//
// That program reads numbers of seconds from its standard input. It advances the wall clock and the monotonic
// clock by each, so that timers fire too, and then prints a line. After a number, the word "wall" sets only the wall clock.
// The variable SKIPPED_SECONDS advances both from the start.
//
// It works only on Linux, where the runtime calls clock_gettime through a pointer that can be replaced. An overlay of
// the package time would be portable, but every package would have to be compiled again.
package main

/*
#include <time.h>

static _Atomic long long skipped, wallSkipped; // in seconds

static void skip(long long seconds) {
	skipped += seconds;
}

static void skipWall(long long seconds) {
	wallSkipped += seconds;
}

int shiftedClock(clockid_t clock, struct timespec *now) {
	int result = clock_gettime(clock, now);
	now->tv_sec += skipped;
	if (clock == CLOCK_REALTIME) {
		now->tv_sec += wallSkipped;
	}
	return result;
}
*/
import "C"

import (
	"fmt"
	"os"
	"strconv"
	_ "unsafe" // for go:linkname
)

//go:linkname runtimeClock runtime.vdsoClockgettimeSym
var runtimeClock uintptr

func init() {
	runtimeClock = uintptr(C.shiftedClock)
	seconds, _ := strconv.Atoi(os.Getenv("SKIPPED_SECONDS"))
	C.skip(C.longlong(seconds))
	go skipOnRequest()
}

func skipOnRequest() {
	for {
		var seconds int64
		var which string
		n, _ := fmt.Scanln(&seconds, &which)
		switch {
		case n == 0:
			return
		case which == "wall":
			C.skipWall(C.longlong(seconds))
		default:
			C.skip(C.longlong(seconds))
		}
		fmt.Println("skipped")
	}
}
