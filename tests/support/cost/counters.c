/* The counters of a measurement, and the interpreter's hooks for bytecodes and allocations. */
#include <Python.h>

#include "shared.h"

/* The library is also loaded into programs that are not Python, such as setpriv. */
#pragma weak _Py_FalseStruct
#pragma weak _Py_TrueStruct

#define FAKES "/tests/support/k8s/"
#define GC_HEADER_BYTES 16

static int is_measured, is_tracing_requested;
static Py_ssize_t code_slot; /* where a code object keeps its counter */
static PyObject *trace_opcodes, *trace_lines;
static PyFrameObject *fake; /* the running call of the fake Kubernetes, whose work is left out */
static struct counter *allocator; /* of the function that ran last */
static char *last_block;
static size_t last_bytes;

static struct counter *new_counter(const char *name) {
    if (shared->counters_count == COUNTERS_MAX) Py_FatalError("raise COUNTERS_MAX");
    struct counter *counter = &shared->counters[shared->counters_count++];
    snprintf(counter->name, NAME_BYTES, "%s", name);
    return counter;
}

static void add(struct counter **counter, const char *name, int64_t amount) {
    if (!is_measured || !shared->is_counting || fake) return;
    if (!*counter) *counter = new_counter(name);
    (*counter)->count += amount;
}

void count_system_call(struct counter **counter, const char *name) { add(counter, name, 1); }

/* ------------------------------------------------------------ allocations */

static void count_bytes(int64_t bytes) { add(&allocator, "allocated_bytes other", bytes); }

static void *allocated(void *block, size_t bytes) {
    last_block = block, last_bytes = bytes;
    count_bytes(bytes);
    return block;
}

static void *hook_malloc(void *context, size_t bytes) {
    PyMemAllocatorEx *real = context;
    return allocated(real->malloc(real->ctx, bytes), bytes);
}

static void *hook_calloc(void *context, size_t count, size_t bytes) {
    PyMemAllocatorEx *real = context;
    return allocated(real->calloc(real->ctx, count, bytes), count * bytes);
}

static void *hook_realloc(void *context, void *block, size_t bytes) {
    PyMemAllocatorEx *real = context;
    return allocated(real->realloc(real->ctx, block, bytes), bytes);
}

static void hook_free(void *context, void *block) {
    PyMemAllocatorEx *real = context;
    real->free(real->ctx, block);
}

static void hook_allocator(PyMemAllocatorDomain domain, PyMemAllocatorEx *real) {
    PyMemAllocatorEx hooks = {real, hook_malloc, hook_calloc, hook_realloc, hook_free};
    PyMem_GetAllocator(domain, real);
    PyMem_SetAllocator(domain, &hooks);
}

/* ------------------------------------------------------------ bytecodes */

/* Return a function's counter of bytecodes. Its counter of allocated bytes is the next one. */
static struct counter *counter_of(PyFrameObject *frame) {
    PyCodeObject *code = PyFrame_GetCode(frame);
    void *counter;
    PyUnstable_Code_GetExtra((PyObject *)code, code_slot, &counter);
    if (!counter) {
        char name[NAME_BYTES];
        const char *path = PyUnicode_AsUTF8(code->co_filename);
        size_t excess = strlen(path) > 110 ? strlen(path) - 110 : 0;
        snprintf(name, sizeof name, "%s %s:%s", strstr(path, FAKES) ? "requests" : "bytecodes",
                 path + excess, PyUnicode_AsUTF8(code->co_qualname));
        PyUnstable_Code_SetExtra((PyObject *)code, code_slot, counter = new_counter(name));
        snprintf(new_counter("")->name, NAME_BYTES, "allocated_bytes%s", strchr(name, ' '));
    }
    Py_DECREF(code);
    return counter;
}

static int trace(PyObject *Py_UNUSED(self), PyFrameObject *frame, int event,
                 PyObject *Py_UNUSED(argument)) {
    if (fake) {
        if (event == PyTrace_RETURN && frame == fake) fake = NULL;
    } else if (event == PyTrace_OPCODE) {
        if (!shared->is_counting) return 0;
        struct counter *counter = counter_of(frame);
        counter->count++, allocator = counter + 1;
    } else if (event == PyTrace_CALL) {
        /* A frame object is allocated only because the call is traced. */
        if (last_block == (char *)frame - GC_HEADER_BYTES) count_bytes(-(int64_t)last_bytes);
        last_block = NULL;
        struct counter *counter = counter_of(frame);
        if (!strncmp(counter->name, "requests", strlen("requests"))) {
            counter->count += shared->is_counting;
            fake = frame;
        }
        return PyObject_SetAttr((PyObject *)frame, trace_lines, Py_False) ||
               PyObject_SetAttr((PyObject *)frame, trace_opcodes, Py_True);
    }
    return 0;
}

/* Count the bytecodes of the functions that this thread calls or resumes from now on. */
int trace_thread(void *Py_UNUSED(argument)) {
    PyEval_SetTrace(trace, NULL);
    return 0;
}

/* Tracing is slow, so the main thread begins only after its imports, when counting first starts. */
void on_turn(void) {
    if (!is_measured || !shared->is_counting || is_tracing_requested) return;
    is_tracing_requested = 1;
    Py_AddPendingCall(trace_thread, NULL);
}

/* Include this process in the counts. */
void measure_process(void) {
    static PyMemAllocatorEx memory, objects;
    hook_allocator(PYMEM_DOMAIN_MEM, &memory);
    hook_allocator(PYMEM_DOMAIN_OBJ, &objects);
    code_slot = PyUnstable_Eval_RequestCodeExtraIndex(NULL);
    trace_opcodes = PyUnicode_InternFromString("f_trace_opcodes");
    trace_lines = PyUnicode_InternFromString("f_trace_lines");
    is_measured = 1;
}
