module github.com/portalock/portalock/bindings/go/portalockprom

go 1.19

require (
	github.com/portalock/portalock/bindings/go v0.13.0
	github.com/prometheus/client_golang v1.14.0
)

replace github.com/portalock/portalock/bindings/go => ../
