"""Builds the checkout that contains this recipe, with its CMakeLists.txt and the cargo of this machine."""

import os
import re

from conan import ConanFile
from conan.tools.cmake import CMake, CMakeToolchain, cmake_layout
from conan.tools.files import copy, load, rmdir

required_conan_version = ">=2.0"


class PortalockConan(ConanFile):
    name = "portalock"
    description = "Distributed locks held by a live Redis subscription"
    license = "BSD-3-Clause"
    url = homepage = "https://github.com/portalock/portalock"
    topics = ("redis", "lock", "distributed", "mutex", "pubsub")
    package_type = "library"
    settings = "os", "arch", "compiler", "build_type"
    options = {"shared": [True, False]}
    default_options = {"shared": False}

    @property
    def _checkout(self):
        return os.path.join(self.recipe_folder, "..", "..")

    def set_version(self):
        manifest = load(self, os.path.join(self._checkout, "Cargo.toml"))
        self.version = re.search(r'^version = "(.+)"', manifest, re.MULTILINE)[1]

    def export_sources(self):
        for pattern in (
            "Cargo.*", "build.rs", "CMakeLists.txt", "LICENSE", "README.md", "cmake/*", "include/*", "src/*",
            "packaging/suppressions/*",
            # cargo needs every file that its manifest names.
            "tests/*/main.rs", "tests/*.rs", "examples/*.rs",
        ):
            copy(self, pattern, self._checkout, self.export_sources_folder)

    def configure(self):
        # The library has a C interface, so the settings of the C++ compiler do not matter.
        self.settings.rm_safe("compiler.cppstd")
        self.settings.rm_safe("compiler.libcxx")

    def layout(self):
        cmake_layout(self)

    def generate(self):
        toolchain = CMakeToolchain(self)
        toolchain.cache_variables["BUILD_SHARED_LIBS"] = bool(self.options.shared)
        toolchain.cache_variables["PORTALOCK_BUILD_STATIC"] = not self.options.shared
        toolchain.cache_variables["PORTALOCK_COMMAND"] = False
        toolchain.generate()

    def build(self):
        cmake = CMake(self)
        cmake.configure()
        cmake.build()

    def package(self):
        CMake(self).install()
        copy(self, "LICENSE", self.source_folder, os.path.join(self.package_folder, "licenses"))
        # Conan generates its own CMake and pkg-config files from package_info.
        rmdir(self, os.path.join(self.package_folder, "lib", "cmake"))
        rmdir(self, os.path.join(self.package_folder, "lib", "pkgconfig"))
        rmdir(self, os.path.join(self.package_folder, "share"))

    def package_info(self):
        self.cpp_info.libs = ["portalock"]
        self.cpp_info.set_property("cmake_file_name", "portalock")
        self.cpp_info.set_property("cmake_target_name", "portalock::portalock")
        self.cpp_info.set_property("pkg_config_name", "portalock")
        if self.options.shared:
            return
        if self.settings.os == "Macos":
            self.cpp_info.frameworks = ["Security", "CoreFoundation"]
            self.cpp_info.system_libs = ["iconv"]
        elif self.settings.os == "FreeBSD":
            self.cpp_info.system_libs = ["devstat", "execinfo", "kvm", "memstat", "procstat", "util", "rt", "pthread", "m"]
        else:
            self.cpp_info.system_libs = ["util", "rt", "pthread", "m", "dl"]
