package portalock

// #include <portalock.h>
import "C"

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// LogLevel is the level of a [LogLine]. A higher level is less urgent.
type LogLevel int

// These are the levels of the log. As long as nothing goes wrong, there are no lines at LogWarn or LogError.
const (
	LogOff   LogLevel = C.PL_LOG_OFF
	LogError LogLevel = C.PL_LOG_ERROR
	LogWarn  LogLevel = C.PL_LOG_WARN
	LogInfo  LogLevel = C.PL_LOG_INFO
	LogDebug LogLevel = C.PL_LOG_DEBUG
)

var levelNames = [...]string{"off", "error", "warn", "info", "debug"}

// String returns the name of the level, as in the variable PORTALOCK_LOG.
func (l LogLevel) String() string {
	if l < LogOff || l > LogDebug {
		return strconv.Itoa(int(l))
	}
	return levelNames[l]
}

// LogLine is a line of the library's log. Later versions may change its words and fields.
type LogLine struct {
	Level LogLevel
	// Message is the text without the fields.
	Message string
	Fields  []LogField

	whole string
	// kind is equal for lines that report the same thing: a number from the C library, or the message of a warning from
	// this Go package.
	kind any
}

// LogField is a field of a [LogLine], such as "channel", the name of the lock. Value is a string or an int64.
type LogField struct {
	Name  string
	Value any
}

// String returns the message and the fields in one line.
func (l LogLine) String() string { return l.whole }

// SetLogHandler sends the log of all clients to handler, up to this level. A nil handler turns the log off. With Go
// 1.21 or newer, SetLogger does the same for log/slog.
//
// The handler runs in a goroutine of its own, so a slow handler delays no lock. If 4096 lines wait for the handler,
// further lines are dropped, and a warning says how many.
//
// If the program never calls SetLogHandler, warnings and errors go to standard error, once for each kind. The
// environment variable PORTALOCK_LOG changes that: with the value off, error, warn, info or debug, all lines up to that
// level are written.
func SetLogHandler(level LogLevel, handler func(LogLine)) {
	if handler == nil || level < LogOff {
		level = LogOff
	} else if level > LogDebug {
		level = LogDebug
	}
	logging.set(&logSink{level, handler})
}

// logSink is where the log goes: a handler, and the least urgent level that the handler wants.
type logSink struct {
	level  LogLevel
	handle func(LogLine)
}

// standardErrorSink returns a sink that writes to standard error, for a program that has set no log handler. setting is
// the value of PORTALOCK_LOG. If that names no level, the sink writes each kind of warning or error once.
func standardErrorSink(setting string) *logSink {
	write := func(line LogLine) { fmt.Fprintf(os.Stderr, "portalock: %v: %v\n", line.Level, line) }
	for level, name := range levelNames {
		if strings.EqualFold(setting, name) {
			return &logSink{LogLevel(level), write}
		}
	}
	var seen sync.Map
	return &logSink{LogWarn, func(line LogLine) {
		if _, again := seen.LoadOrStore(line.kind, true); !again {
			write(line)
		}
	}}
}

// logReader reads lines from the C library's log queue, and passes them to the handler in sink. Its goroutine runs as
// long as there are open clients.
type logReader struct {
	mu      sync.Mutex
	sink    *logSink
	clients int
	// A duplicate of the descriptor that is readable while the log queue has lines; nil while no goroutine waits for
	// it.
	ready *os.File
	// ended is closed when the goroutine that reads the log has returned.
	ended chan struct{}

	// passing is held during each call of the handler, so that the handler gets one line at a time.
	passing sync.Mutex
	// The number of warnings from this Go package, and not from the C library, that wait for the handler.
	ownWarnings atomic.Int32
	// awaited has a channel for each warning that the last client's Close waits for. mu guards the field.
	awaited []<-chan struct{}
}

var logging logReader

// logPatience is how long Close of the last client waits for the remaining log lines to reach the handler.
const logPatience = 250 * time.Millisecond

func (r *logReader) set(sink *logSink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sink = sink
	if r.clients > 0 {
		r.listen()
	}
}

// join counts a new client, and makes sure that the log is being read.
func (r *logReader) join() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clients++
	if r.sink == nil {
		r.sink = standardErrorSink(os.Getenv("PORTALOCK_LOG"))
	}
	r.listen()
}

// listen sets the library's log level, and starts the goroutine that reads the log unless it runs already. Locks work
// without a log, so listen ignores a lack of file descriptors, and the next NewClient tries again. The caller holds mu.
func (r *logReader) listen() {
	var fd C.int
	if C.pl_log_event_fd(C.pl_log_level(r.sink.level), &fd, nil) != C.PL_OK || r.ready != nil {
		return
	}
	ready, err := pollable(fd)
	if err != nil {
		return
	}
	before, ended := r.ended, make(chan struct{})
	r.ready, r.ended = ready, ended
	go func() {
		defer close(ended)
		// The goroutine that read the log for earlier clients may still be in the handler. Wait for it, so that the
		// lines stay in order.
		if before != nil {
			<-before
		}
		pumpEvents(ready, r.handleNext)
		for r.handleNext() {
		}
	}()
}

// leave counts a client as closed. After the last client the program may exit at once, so leave then stops the reading
// goroutine, and waits for it to pass on the remaining lines.
func (r *logReader) leave() {
	r.mu.Lock()
	r.clients--
	ready, ended, awaited := r.ready, r.ended, r.awaited
	if r.clients > 0 || ready == nil {
		r.mu.Unlock()
		return
	}
	r.ready = nil
	r.mu.Unlock()
	// Close the file in the background: File.Close waits for the reading goroutine, which may be in a slow handler.
	go ready.Close()
	patience := time.After(logPatience)
	for _, done := range append([]<-chan struct{}{ended}, awaited...) {
		select {
		case <-done:
		case <-patience:
			return
		}
	}
}

// handleNext passes the next log line to the handler, and returns whether there was a line.
func (r *logReader) handleNext() bool {
	var raw *C.pl_event
	if C.pl_log_next_event(0, &raw, nil) != C.PL_OK || raw == nil {
		return false
	}
	line := logLineOf(raw)
	C.pl_event_free(raw)
	r.pass(line)
	return true
}

func (r *logReader) pass(line LogLine) {
	r.passing.Lock()
	defer r.passing.Unlock()
	r.mu.Lock()
	sink := r.sink
	r.mu.Unlock()
	if line.Level <= sink.level {
		sink.handle(line)
	}
}

// warn logs a warning of this Go package. It does not wait for the handler, and drops the warning if too many already
// wait for the handler. The result is closed when the warning has been handled or dropped.
func (r *logReader) warn(message string, fields ...LogField) <-chan struct{} {
	const mostWaiting = 64
	done := make(chan struct{})
	if r.ownWarnings.Add(1) > mostWaiting {
		r.ownWarnings.Add(-1)
		close(done)
		return done
	}
	line := LogLine{Level: LogWarn, Message: message, Fields: fields, whole: message, kind: message}
	for _, field := range fields {
		line.whole += fmt.Sprintf(" %s=%#v", field.Name, field.Value)
	}
	go func() {
		defer close(done)
		defer r.ownWarnings.Add(-1)
		r.pass(line)
	}()
	return done
}

// warnBeforeClose is warn for a warning that comes only once, and that a short program must not lose when it exits.
func (r *logReader) warnBeforeClose(message string) {
	done := r.warn(message)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.awaited = append(r.awaited, done)
}

func logLineOf(raw *C.pl_event) LogLine {
	if C.pl_event_type_of(raw) == C.PL_EVENT_OVERFLOW {
		const text = "the logger is too slow, and lines were dropped"
		count := int64(C.pl_event_count(raw))
		whole := fmt.Sprintf("%s lines=%d", text, count)
		return LogLine{Level: LogWarn, Message: text, Fields: []LogField{{"lines", count}}, whole: whole}
	}
	line := LogLine{
		Level: LogLevel(C.pl_event_log_level(raw)), Message: C.GoString(C.pl_event_message(raw)),
		whole: C.GoString(C.pl_event_log_line(raw)), kind: uint64(C.pl_event_log_kind(raw)),
	}
	var field C.pl_log_field
	for i := C.size_t(0); C.pl_event_log_field(raw, i, &field); i++ {
		text := C.GoString(field.value)
		var value any = text
		if field.is_integer {
			value, _ = strconv.ParseInt(text, 10, 64)
		}
		line.Fields = append(line.Fields, LogField{C.GoString(field.name), value})
	}
	return line
}
