//! The bridge to Java: a virtual machine in this process, reached through JNI.
//!
//! Every Java class behind the bridge has one method, `static byte[] handle(byte[])`. Bytes avoid
//! the modified UTF-8 of JNI's strings, and no Java object outlives a call.
//!
//! [`JavaClass`] calls that method of any such class. [`JavaJni`] builds the Java node's adapter on
//! it, with one JSON request and one JSON response per call.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use jni::objects::{JByteArray, JClass, JValue};
use jni::refs::Global;
use jni::strings::JNIString;
use jni::{Env, InitArgsBuilder, JNIVersion, JavaVM, jni_sig, jni_str};
use serde_json::Value;

use super::{Adapter, AdapterError, envelope};
use crate::implementation::jdk::{Jdk, fast_start_options};
use crate::implementation::reference::java;
use crate::oracle::pattern::excerpt;

/// The advice for a virtual machine that does not start. `java` can work although this process
/// cannot load `libjvm`, as with an Intel JDK on an Arm Mac, or in a statically linked suite.
const REMEDY: &str = "Set JAVA_HOME to a JDK for the same processor and C library as your Rust \
    toolchain. To test Java in a child process instead of through JNI, add `--no-default-features` \
    after `-p conformance`";

/// The number of local references that the JVM reserves for one call of `handle`.
const LOCAL_REFERENCES: usize = 8;

/// Returns this process's virtual machine. JNI allows neither a second one nor a restart.
fn machine() -> Result<&'static JavaVM, String> {
    static MACHINE: OnceLock<Result<JavaVM, String>> = OnceLock::new();

    let machine = MACHINE.get_or_init(|| {
        let java::Installation { jdk, jar, .. } = java::installation()?;
        start(jdk, jar).map_err(|error| {
            let home = jdk.home.display();
            format!("the Java virtual machine in {home} did not start: {error}\n{REMEDY}")
        })
    });
    machine.as_ref().map_err(Clone::clone)
}

/// Loads the JDK's `libjvm`, and starts a virtual machine with the jar on its class path.
fn start(jdk: &Jdk, jar: &Path) -> Result<JavaVM, String> {
    let mut builder = InitArgsBuilder::new()
        .version(JNIVersion::V1_8)
        .option(format!("-Djava.class.path={}", jar.display()))
        // The suite handles its own signals.
        .option("-Xrs");
    for option in fast_start_options() {
        builder = builder.option(option);
    }
    let args = builder.build().map_err(|e| e.to_string())?;

    let libjvm = jdk.libjvm.clone();
    let vm = JavaVM::with_libjvm(args, move || Ok(libjvm)).map_err(|e| e.to_string())?;
    vm.attach_current_thread(turn_off_logging).map_err(|e| e.to_string())?;
    Ok(vm)
}

/// Calls `LogManager.getLogManager().reset()`, because the nodes' logs would otherwise be mixed
/// into the suite's report.
fn turn_off_logging(env: &mut Env<'_>) -> jni::errors::Result<()> {
    let manager = env
        .call_static_method(
            jni_str!("java/util/logging/LogManager"),
            jni_str!("getLogManager"),
            jni_sig!(() -> java.util.logging.LogManager),
            &[],
        )?
        .l()?;
    env.call_method(&manager, jni_str!("reset"), jni_sig!(() -> ()), &[])?;
    Ok(())
}

/// A class of `mumbai-gossip-adapter.jar` that has the method `static byte[] handle(byte[])`.
pub struct JavaClass {
    vm: &'static JavaVM,
    class: Global<JClass<'static>>,
}

impl JavaClass {
    /// Loads a class, such as `mumbai/gossip/adapter/Adapter`. The first call builds the jar if
    /// necessary, and starts the virtual machine.
    ///
    /// # Errors
    /// There is no suitable JDK, the build fails, or the jar has no such class.
    pub fn load(name: &str) -> Result<Self, String> {
        let vm = machine()?;
        let class = vm.attach_current_thread(|env| -> jni::errors::Result<_> {
            let class = env.find_class(JNIString::from(name))?;
            env.new_global_ref(class)
        });
        let class = class.map_err(|e| format!("cannot load the class {name}: {e}"))?;
        Ok(Self { vm, class })
    }

    /// Calls the class's `handle` on the current thread. Any number of threads may call at once.
    ///
    /// # Errors
    /// The Java exception.
    pub fn handle(&self, request: &[u8]) -> Result<Vec<u8>, String> {
        let response = self.vm.attach_current_thread(|env| {
            // Leaving the frame frees both Java arrays.
            env.with_local_frame(LOCAL_REFERENCES, |env| self.call_handle(env, request))
        });
        response.map_err(|e| e.to_string())
    }

    /// Copies the request into a Java array, calls `handle`, and copies the response back.
    fn call_handle(&self, env: &mut Env<'_>, request: &[u8]) -> jni::errors::Result<Vec<u8>> {
        let argument = env.byte_array_from_slice(request)?;
        let response = env
            .call_static_method(
                &self.class,
                jni_str!("handle"),
                jni_sig!((jbyte[]) -> jbyte[]),
                &[JValue::from(&argument)],
            )?
            .l()?;

        let response = env.cast_local::<JByteArray>(response)?;
        env.convert_byte_array(&response)
    }
}

/// The adapter class of `java-node`, called through JNI. All instances share one virtual machine
/// and one table of nodes in it. Each instance prefixes its node handles with its own number, so
/// that cases can run at once.
pub struct JavaJni {
    adapter: JavaClass,
    /// The prefix of this instance's node handles.
    instance: u64,
    /// The id of the next request.
    next_id: u64,
}

/// The number that the next [`JavaJni`] gets.
static NEXT_INSTANCE: AtomicU64 = AtomicU64::new(1);

impl JavaJni {
    /// Attaches to the virtual machine, starting it on the first call.
    pub fn new() -> Result<Self, String> {
        Ok(Self {
            adapter: JavaClass::load("mumbai/gossip/adapter/Adapter")?,
            instance: NEXT_INSTANCE.fetch_add(1, Ordering::Relaxed),
            next_id: 1,
        })
    }
}

impl Adapter for JavaJni {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        if let Some(Value::String(node)) = body.get_mut("node") {
            node.insert_str(0, &format!("{}/", self.instance));
        }

        let id = self.next_id;
        let (op, request) = envelope::wrap(body, id)?;
        self.next_id += 1;

        let bytes = self
            .adapter
            .handle(request.to_string().as_bytes())
            .map_err(|why| AdapterError::Died { op: op.clone(), why })?;

        let response = envelope::parse(&bytes).map_err(|e| AdapterError::Garbage {
            op: op.clone(),
            got: excerpt(&String::from_utf8_lossy(&bytes)),
            expected: format!("one JSON object ({e})"),
        })?;
        envelope::unwrap(&op, id, response)
    }
}
