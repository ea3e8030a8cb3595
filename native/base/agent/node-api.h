/*
 * The parts of Node-API that the agent's addons use. The ABI is stable, and packages of Node.js do not always
 * include the headers. Each function returns 0 on success.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef void *napi_env, *napi_value;
typedef napi_value napi_callback(napi_env, void *call);

/* As the length of a string that ends with a null byte. */
#define NAPI_AUTO_LENGTH SIZE_MAX

int napi_get_cb_info(napi_env, void *call, size_t *count, napi_value *arguments, napi_value *self,
                     void **data);
int napi_get_value_uint32(napi_env, napi_value, uint32_t *);
int napi_get_value_string_utf8(napi_env, napi_value, char *text, size_t capacity, size_t *length);
int napi_get_buffer_info(napi_env, napi_value, void **data, size_t *length);
int napi_get_boolean(napi_env, bool, napi_value *);
int napi_create_double(napi_env, double, napi_value *);
int napi_create_string_utf8(napi_env, const char *text, size_t length, napi_value *);
int napi_create_function(napi_env, const char *name, size_t length, napi_callback *, void *data,
                         napi_value *);
int napi_set_named_property(napi_env, napi_value object, const char *name, napi_value);
int napi_throw_error(napi_env, const char *code, const char *message);

/* Each addon defines this entry point, which returns the module's exports. */
napi_value napi_register_module_v1(napi_env, napi_value exports);
