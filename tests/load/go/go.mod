module github.com/portalock/portalock/tests/load/service

go 1.19

require github.com/portalock/portalock/bindings/go v0.0.0

replace github.com/portalock/portalock/bindings/go => ../../../bindings/go
