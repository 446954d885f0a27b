//go:build cgo && go1.21

package portalock

import (
	"context"
	"log/slog"
)

var slogLevels = [...]slog.Level{
	LogError: slog.LevelError, LogWarn: slog.LevelWarn, LogInfo: slog.LevelInfo, LogDebug: slog.LevelDebug,
}

// SetLogger sends the log of all clients to logger, with the fields as attributes. nil turns the log off. Otherwise
// it is like [SetLogHandler].
//
// The library produces lines only for the levels that logger has enabled at the time of this call. So call SetLogger
// again after you have lowered the level of logger.
func SetLogger(logger *slog.Logger) {
	ctx, level := context.Background(), LogOff
	for logger != nil && level < LogDebug && logger.Enabled(ctx, slogLevels[level+1]) {
		level++
	}
	SetLogHandler(level, func(line LogLine) {
		attributes := make([]slog.Attr, len(line.Fields))
		for i, field := range line.Fields {
			attributes[i] = slog.Any(field.Name, field.Value)
		}
		logger.LogAttrs(ctx, slogLevels[line.Level], line.Message, attributes...)
	})
}
